// Command go drives Confluent's Go registry client. test/registry/clients/driver_test.go defines
// the protocol.
package main

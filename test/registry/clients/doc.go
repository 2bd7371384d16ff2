// Package clients tests the schema registry of real processes with unchanged third-party clients.
// `make test-registry` builds the drivers in test/tools/registry, and runs the tests.
package clients

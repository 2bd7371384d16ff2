// Package clients tests the schema registry of real processes with unchanged third-party clients.
// `make test-registry` builds the drivers in test/tools/registry, and runs the tests.
//
// The clients must read each other's records in every format, except for the pairs that the manual
// lists. Every acknowledged ID must survive leader kills and a restore. For the migration, the test
// writes the source's _schemas records itself.
package clients

// Package driver is the code shared by the load generators for other systems: the command line,
// mrbench's workload (cmd/mrbench/load, with the same clients, windows, partition rotation and
// histogram), and the report, which test/trial parses like mrbench's.
//
// A program opens a System, which is ready when every partition accepts records, and creates a
// producer for each client.
//
// The package starts no servers; test/peers does.
package driver

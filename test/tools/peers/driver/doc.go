// Package driver holds the code that the load generators for other systems share: the command line,
// the workload and the report. The workload is that of the mrbench benchmark tool
// (cmd/mrbench/load), with the same clients, in-flight limits, partition rotation and latency
// histogram. Package test/trial parses the report in the same way as mrbench's.
//
// A program opens a System, which is ready when every partition accepts records, and creates a
// producer for each client.
//
// The package starts no servers; test/peers does.
package driver

// Command bench runs one benchmark against servers that it starts on this machine.
//
//	make bench CASE=speed ARGS='-cases reads'
//	bin/bench speed -cases reads
//
// `bin/bench help` lists the cases, and `bin/bench CASE -h` lists the flags of one. The default
// case is grpc. Results go to standard output. docs/benchmarks.md has the published results.
//
// Each case is a package under internal, with a row in the table in main.go. The cases share
// package harness, and import each other only for cost.LightClient.
package main

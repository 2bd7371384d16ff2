// Package jaeger runs a real Jaeger next to a real cluster, and checks the exported traces through
// Jaeger's query API. An append must produce one trace across all processes, and so must a leader
// change. The package uses only the binaries' command lines and imports no product code. `make
// test-jaeger` builds what it needs and runs the tests, which are skipped otherwise.
package jaeger

// Package localcluster starts, kills, restarts and queries real multiraftd processes on free
// loopback ports, for the demo, the benchmarks and end-to-end tests. It uses only the binaries'
// command lines and imports no product code.
//
// It does not build the binaries or interpret their logs. Each node's output goes to a file next to
// its data directory, and LogTail returns the end of that file for error messages.
//
// Process, StartProcess, FreePorts and ReadLogTail can also be used to run other servers.
//
// A Cluster owns the processes that it starts, and has one goroutine per process that waits for its
// exit. Close kills the remaining processes by PID and waits for them. The caller removes the
// files.
package localcluster

// Command flood acts as an untrusted client that tries to exhaust a test node's resources. It runs
// one kind of flood as fast as it can until its standard input is closed. It connects from its own
// loopback address, which the node treats as a separate host. `make chaos ARGS=strangers` runs it
// next to a regular load, and measures the throughput of that load.
//
//	flood -kind pings -client 127.0.0.1:7071 -peer 127.0.0.1:7171 -from 127.0.1.1 -cluster ID
//
// It is a separate process so that it can run at a low priority: a real remote client would not use
// the node's CPUs. It reconnects immediately when the node closes a connection. On exit it prints
// the number of operations as JSON.
package main

// Package memnet is an in-memory TCP network for tests that run in a testing/synctest bubble.
//
// A bubble's clock advances only while all of its goroutines are blocked on each other, and a read
// from a real socket does not count as blocked. A read from a memnet connection does.
//
// Unlike net.Pipe and gRPC's bufconn, the network has TCP addresses, supports half-closed
// connections, and returns the errors that the product inspects: ECONNREFUSED, ECONNRESET and
// EADDRINUSE. It has no latency and no DNS. The only host name is localhost.
package memnet

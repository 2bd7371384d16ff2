// Package grpcapi is the gRPC adapter of a node. Its handlers call package broker and convert the
// errors to gRPC statuses (errors.go). The tables in package router/broker/rpcs define the
// permissions and audit actions of each RPC, and most handlers are generated from them.
//
//	Server           listens on a client address and enforces the limits of package guard
//	Services         implements the services of package multiraft.v1
//	authInterceptor  authenticates each call and checks its ACLs (serve_auth.go)
//	Forwarder        forwards calls to other nodes, for the broker and for Append and Read streams
//	Peers            handles the Raft RPCs that the transport receives from other nodes
//
// A node constructs the broker with a [Forwarder], and passes both to [NewAdapter]. [NewServices]
// does all that for programs that assemble a node with package router.
//
// # Cluster identity
//
// A server sends its cluster's ID in every response, and rejects a call for another cluster before
// a handler sees it (serve_cluster.go). A forwarded call always carries the cluster ID of the
// forwarding node.
//
// # Goroutines
//
//   - Only NewServices starts the broker's goroutines, which then run until Close.
//   - Server.Start accepts connections until Close. gRPC adds goroutines per connection and call.
//   - An Append call has a reader goroutine, which exits shortly after the handler returns. It also
//     has a sender and a receiver per node that it forwards to, which exit before the handler
//     returns.
//   - A call that queries several nodes starts one goroutine per node and waits for all of them.
package grpcapi

// Package stuckclient logs a warning about Kafka clients that reach a bootstrap address but not the
// advertised addresses. The problem is otherwise hard to diagnose, because such a client just
// hangs.
//
// A node cannot see failed connection attempts, so the package infers them. A client is suspect if
// a response names this node as its leader or coordinator, but the client never uses the node in
// that role. A stuck client behaves in one of two ways:
//
//   - Most clients repeat their Metadata or FindCoordinator request every few seconds.
//   - Java clients before 4.0 send one such request, and then retry the advertised address
//     silently.
//
// Admin clients and monitoring tools send the same requests on a correct setup, and a false warning
// is worse than a missing one. The package therefore ignores Metadata requests that only inspect
// topics. It also ignores every client on a host that has reached this node's advertised address,
// because one program often uses several clients, of which only some produce or consume.
//
// A [Watcher] serves one listener, and a [Conn] observes one connection. The package starts no
// goroutines and never affects a response.
package stuckclient

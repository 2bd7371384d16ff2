// Package router serves a node's gRPC services and routes each request to the right replica.
//
// Most programs should use package node, which runs a complete node. Use this package to assemble
// the parts yourself: start the actors with [StartCore], wrap them with [NewServices], and pass the
// result to [Serve].
//
// Every request reaches a replica through the Router actor:
//
//	client request --> Services --> admission control --> Router actor --> replica mailbox
//	peer frame ------> Core ----------------------------> Router actor --> replica mailboxes
//
// Most types in this package are aliases. The implementation is in these subpackages:
//
//	dispatch  the Router actor and its routing table
//	broker    appends, fetches and admin operations, independent of the protocol
//	grpcapi   the gRPC services, an adapter over broker
//	reason    the error reasons that all protocols share
package router

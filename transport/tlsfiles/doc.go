// Package tlsfiles loads a node's certificate, private key and trusted CAs from PEM files, and
// builds the TLS configuration for both sides of a connection. It does not create certificates
// (mrctl cert does) and knows nothing about addresses or Raft.
//
// The files are checked for changes at each handshake, which costs three stat calls if nothing has
// changed. If the new files are invalid, the previous certificates stay in use, and the failure is
// logged and counted once per change. Open connections keep their certificates.
//
//	Load -> Files.Server: the tls.Config for one server handshake
//	        Files.Dial: gRPC client credentials; plaintext for a nil Files
//	        Files.PrepareReload: a switch to other paths
//
// # Node certificates
//
// A certificate with URI SANs of the form multiraftd://node/ID is valid only for those node IDs. A
// certificate without a URI of that scheme is valid for every node. An ID is a positive decimal
// number without leading zeros. A certificate with any other multiraftd URI is valid for no node,
// because it was meant to be restricted and the intended node is unknown.
//
// With Config.Mutual, the peer's certificate must allow both server and client authentication. A
// client certificate from the same CA therefore cannot be used as a node certificate.
//
// The package starts no goroutine.
package tlsfiles

// Package kafka serves the Kafka protocol. It is an adapter over broker.Local, and shares the
// broker core with the gRPC services. Kafka clients find partition leaders themselves, so a request
// for a partition that this node does not lead is rejected, never forwarded.
//
// The main types are:
//
//	Server              accepts connections, within the limits of transport/guard
//	listener            holds the request handlers of one Kafka address
//	ListenerSecurity    holds the TLS and SASL requirements of one Kafka address
//	conn                reads one connection's requests and responds in request order
//	authSession         holds a connection's authentication state and SASL exchange
//	apiTable            lists the supported requests and versions, for dispatch and ApiVersions
//
// This package has the handlers for records and metadata. Every other feature has a package under
// internal/, which newListener constructs and supportedAPIs lists. These packages do not
// import each other:
//
//	groups              consumer groups and committed offsets
//	share               share groups: members, sessions, fetches, acknowledgements and offsets
//	admin               topics, configs, placement and security
//	txn                 transactions
//
// They share package internal/handler, for ACLs, metadata lookups, error codes and the audit log.
// Package internal/stuckclient warns about clients that cannot reach the advertised addresses.
//
// The message types and error codes come from franz-go's kmsg and kerr. A record batch passes from
// the producer to its Raft entry, and from there to consumers, without re-encoding.
//
// # Deferred reads
//
// A fetch from a backlog begins its response once it has read 256 KiB, and reads each further
// partition just before it sends it (fetch_deferred.go). A response that has begun cannot carry an
// error, so the connection closes if a record turns out to be corrupt, deleted or moved. The node
// then reads that topic beforehand for broker.DeferralPause, and the client's retry gets the error.
// The same pause follows a size that transaction markers have made inexact, so topics with
// transactions gain little.
//
// # Expired logins
//
// No timer closes a connection when its login ends, because a lost response makes a producer
// duplicate its records. Readers check the login before each read instead.
//
// # Differences from Kafka
//
// docs/kafka-reference.md lists the responses that differ. In addition:
//
//   - A Fetch with a replica ID is treated as a consumer's. Only the leader serves ListOffsets, even
//     for the debugging replica ID -2.
//   - The response to a producer whose state a partition has lost depends on the client library
//     (client_library.go, resend_tracker.go).
//
// # Memory limits
//
// A request is read only when the connection's receive budget has space for it, and holds that
// space until its response is built. A request can declare arrays longer than its data, and can
// decode to many times its size. Requests are therefore charged decodeMemoryMultiplier times their
// size, except Produce requests, whose array lengths are validated before decoding (decode.go).
// Once decoded, JoinGroup, SyncGroup, Fetch and ShareFetch requests keep only what they occupy
// while they wait.
//
// Fetch sessions have their own memory limit (see package fetchsession), and so do share sessions
// and share group members (see package share).
//
// A Fetch response is built only when the send budget has space for it. Consumers commonly read
// slowly, so a slow client is disconnected only if others are waiting for that space.
//
// A client whose user is over its quota receives its response, and its connection is then not read
// for a while (quota.go).
//
// # Goroutines
//
//   - Server.Serve accepts connections until Close.
//   - Each connection has a goroutine that reads requests and starts appends in order. While
//     requests keep arriving, a second goroutine sends the responses. Both exit when the connection
//     closes.
//   - Admin requests change several topics or partitions concurrently. These goroutines exit before
//     the response is sent.
package kafka

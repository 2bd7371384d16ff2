// Package kafka speaks Kafka's protocol for the clients of a node, beside the gRPC services and over the same core (broker.Direct).
// Kafka's clients find the leader of a partition themselves: what is not led here is refused, and nothing is forwarded.
//
//	Server   listens, and gives each connection a place (transport/guard)
//	listener the request handlers of one address: records, metadata, groups, topics, configs, placement and security
//	conn     one connection: requests in, answers out, in the order of the requests
//	session  the connection's authentication state and SASL exchange
//	offers   which requests are served, in which versions: the one table, which is also what ApiVersions answers
//	codes    what a refusal is called in Kafka
//	arrivals who asks for the way and never comes, since the addresses that it is told lead nowhere for it
//
// The handlers hold no connection state. They share an authorizer, which checks ACLs, and a catalog, which looks up topics and brokers.
//
// kmsg has the messages, kerr the codes. A batch of records goes to its Raft entry, and from there to a socket, as it came.
//
// # What one connection may take
//
// A request is read when there is room for it, and held until it has been answered. Its arrays may announce more than there is,
// and unpack to many times their size: requests without records count for unpackedFactor times theirs, and those with records are
// looked through first (unpack.go). An answer to a Fetch is made when there is room for that. Nobody is cut off for
// reading slowly, as consumers do by custom, unless others wait for the room. A client whose user is over its quota is answered, and then
// not read from for a while (quota.go).
//
// # Goroutines
//
//	Server.Serve   accepts, until Close
//	a connection   one reads requests and begins appends, in order; while some come, another one answers. Both end with it
//	an answer      some at once where leaders are elected or partitions move; they end before it
package kafka

// Package redirect keeps a Kafka consumer from being sent back and forth between a partition's
// leader and a follower (KIP-392).
//
// A leader cannot know whether a consumer can reach a follower, or whether that follower will serve
// the consumer. The leader only sees the consumer return without progress. Each connection
// therefore has a [Guard], which remembers the connection's recent redirects and decides whether
// another redirect is allowed.
//
// The package does not choose replicas, reads no clock and starts no goroutine.
package redirect

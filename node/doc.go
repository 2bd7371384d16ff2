// Package node runs a multiraftd node (a broker, in Kafka's terms) inside a Go program. The
// multiraftd command is a thin wrapper around this package.
//
// # Usage
//
// Fill in a [Config] and call [Start]. Call [Node.Ready] to wait until the node can serve requests.
// To stop the node, call [Node.Handover], which transfers its leaderships to other nodes, and then
// [Node.Close]. Use package [github.com/multiraftd/multiraftd/client] to produce and consume
// records.
//
// A node never exits the process. If its storage fails, the node stops acknowledging writes, closes
// the [Node.Done] channel and returns the cause from [Node.Err]. The caller decides what happens
// next; the multiraftd command exits by default.
//
// [Assemble] and [NewAuthorizer] let the simulator build a node from its parts.
//
// # Responsibilities
//
// Start creates the components in this order, and Close stops them in reverse:
//
//	listeners, HTTP probes -> store -> bootstrap or join -> actors -> peer transport -> services -> loops
//
// The package owns the node's identity (cluster ID, store ID and start number), cluster bootstrap,
// and the goroutines that drive the actors. It contains no Raft logic and makes no decisions about
// records. Actor mailboxes are unbounded, so the package applies backpressure to any peer that
// sends messages faster than the actors process them.
//
// The node monitors the free space on the disk of its data directory. When space is low, the node
// rejects appends from clients. When space is nearly exhausted, the node also rejects entries
// replicated by leaders and deletes its reserve file.
//
// A new cluster waits for no timeout. Until a node is ready, it calls dispatch.Core.AdvanceStartup,
// which takes the steps that otherwise wait for a tick. Faster ticks would be simpler, but would
// shorten the election timeout just when the first fsyncs are slow.
//
// # Goroutines
//
// The long-lived goroutines are the disk space monitor, those of the peer transport (one per peer
// and connection), the tick loop, the loop that registers the node in the cluster metadata, and the
// servers for the client, Kafka and HTTP addresses. An actor holds a goroutine only while it has
// messages to process. Partition replicas share a small worker pool; every other actor gets its own
// goroutine.
package node

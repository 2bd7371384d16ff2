// Package transport implements the peer protocol between nodes. Each pair of nodes uses one
// connection per direction, which carries the messages of all Raft groups, batched into frames.
//
// An envelope is one Raft message with its Raft group ID and replica IDs. A frame is a batch of
// envelopes, heartbeats, control messages (messages that are not part of the Raft protocol) and at
// most one node status report.
//
// The transport does not validate the contents of envelopes (package raftcore does) and does not
// know which Raft groups exist (package router does). It does not retry or guarantee delivery: a
// frame may be lost with its connection, and a message that does not fit in the queue is dropped
// and counted by reason. Lost append messages are reported to the Receiver (invariant 21).
// Invariant numbers refer to docs/internals/invariants.md.
//
// # Streams
//
// Each node opens one Exchange stream (a bidirectional gRPC call) to each peer and sends its frames
// as the requests. The peer responds with its handshake. After that, the peer sends only control
// messages on this stream, and only while its own stream to the node is disconnected, and pings. Two
// nodes therefore have two streams, each with one writer of frames, and need not agree on which of
// them dials.
//
//	Send -> queue (Outbox) -> peer.run: connect, handshake, send frames; back off on failure
//	Exchange -> inboundStream.handleExchange: handshake -> inboundStream.readFrames -> Receiver.Frame
//
// The first envelope in an empty queue wakes the sender goroutine, which yields once so that other
// runnable goroutines can add their envelopes. Envelopes that arrive while the sender marshals and
// writes go into the next frame. An envelope costs one lock acquisition, no goroutine and no timer.
// Only SendDelayed delays a message, by at most commitIndexUpdateDelay. It is used for commit index
// updates, because the Raft group's next append carries the commit index anyway.
//
// # Routes
//
// A stream whose pings stop is replaced (ping.go). If the peer cannot be dialed, another peer relays
// the connection's bytes, and the direct link is tried until it works again (route.go, relay.go).
// A stream that lags moves to a relay too (stream_lag.go). Snapshots and forwarded calls follow the
// route of the stream, and use a relay if they cannot (side_route.go).
//
// A caller names the target of a relay by its node ID, so a relay connects only to peers. A relay
// uses only its direct links, so there are no loops.
//
// # Encoding
//
// A frame is a protobuf message, but encodeFrame and frameDecoder handle its common fields without
// reflection. The sender passes the data of large entries to gRPC without a copy, and the receiver
// copies it once, from gRPC's buffers. Package proto handles every frame that has another field, so
// a field that is added to raft.proto must be added to encodeFrame or to hasRareField.
//
// # Queueing
//
// Outbox, built on fifo, coalescingQueue and lostAppendTracker, decides which messages are
// coalesced, dropped, sent next and reported as lost. It has no lock, goroutine, clock or
// randomness. Transport wraps it in sendQueue, which adds a lock. InprocNetwork, the in-process
// network with fault injection, uses it under its own lock. Both networks therefore drop and
// coalesce in the same way.
//
// A large entry is sent in parts, one per frame, and inboundStream joins them again. Heartbeats and the
// messages of other Raft groups therefore never wait for more than one part.
//
// # Goroutines
//
//	Started by           Goroutine                            Runs until
//	Listen               Transport.serveGRPC, and gRPC's own      Close
//	SetPeers, Start      peer.run, one per peer               SetPeers removes the peer, or Close
//	outbound Exchange    peer.readResponses                   the stream ends
//	outbound Exchange    watchers of silence and the route    the stream ends
//	Relay, either side   copyFromStream, copyToStream         the relayed connection ends
//	inbound Exchange     handshake reader, then frame reader  the stream ends
//	SendSnapshot         outgoingSnapshot.run                 the transfer ends, or Close
//	inbound snapshot     receiveChunks                        shortly after the call returns
//
// Close waits for all of them.
//
// # Identity
//
// An incarnation is one run of a node's process. peerIdentityTracker enforces invariant 19 on both
// sides of a stream. It rejects a handshake that has:
//
//   - a different cluster ID or the wrong node ID;
//   - a store ID (the ID of the data directory) other than the one in the cluster metadata or in an
//     earlier handshake;
//   - a lower start number (count of process starts) than the metadata or an earlier handshake;
//   - a list of recent boot IDs (one random ID per start) that lacks the last known one, which
//     indicates a copied data directory (see package lineage).
//
// The header of every frame must equal the header of the handshake. A node's new stream ends its
// old one, and delivers no frame until the old stream has delivered its last frame. A unary call is
// validated in the same way but is not recorded. It fails with ABORTED while another incarnation of
// the node has a stream open (invariant 20). Without TLS, these identities are unauthenticated and
// only as trustworthy as the network.
//
// With Config.TLS, each side verifies the other's certificate. A certificate that names node IDs
// (tlsfiles.NodeIDs) is valid only for those nodes, and a certificate that names none is valid for
// every node. The client requires a certificate that is valid for the node it dialed. The server
// requires one that is valid for the sender of each handshake, unary call and snapshot.
//
// An unknown peer is a node whose address this node does not know and that is not in the cluster
// metadata, such as a node that is joining. Only a few unknown peers may be connected at a time,
// and their incarnations are discarded when they disconnect, so they cannot lock out other nodes.
// Package guard limits the resources that connections use.
//
// # Snapshots
//
// A snapshot is sent through InstallSnapshot on a dedicated connection. Its chunks are read from a
// SnapshotSource and delivered to RPCHandler.InstallSnapshot. If a stream breaks, a new stream
// resumes at the receiver's offset (see snapshotTransfer). Each node limits the rate and the number
// of transfers in each direction.
package transport

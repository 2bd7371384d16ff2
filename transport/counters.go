package transport

import (
	"sync/atomic"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore/measure"
	"github.com/multiraftd/multiraftd/transport/guard"
)

// Counters holds the counters of a Transport or an InprocNetwork. An envelope is one Raft message,
// and a frame is a batch of messages. EnvelopesSent and EnvelopesReceived exclude heartbeats, but
// the counts of dropped envelopes include them.
type Counters struct {
	FramesSent, FramesReceived                    atomic.Uint64
	EnvelopesSent, EnvelopesReceived              atomic.Uint64
	HeartbeatsSent, HeartbeatsReceived            atomic.Uint64
	ControlMessagesSent, ControlMessagesReceived  atomic.Uint64
	HeartbeatsCoalesced, ControlMessagesCoalesced atomic.Uint64
	NodeReportsSent, NodeReportsCoalesced         atomic.Uint64
	LostAppendReports                             atomic.Uint64
	BytesSent, BytesReceived                      atomic.Uint64
	ConnectionsOpened, ConnectionsLost            atomic.Uint64
	ConnectFailures                               atomic.Uint64
	UnaryRPCsAccepted                             atomic.Uint64
	// SnapshotsSent counts the transfers started, and SnapshotsInterrupted the transfers that ended
	// without a response.
	SnapshotsSent, SnapshotsInterrupted, SnapshotsRefused atomic.Uint64
	SnapshotStreamsResumed                                atomic.Uint64
	SnapshotChunksSent, SnapshotChunksReceived            atomic.Uint64
	SnapshotChunksCorrupted, SnapshotChunksLost           atomic.Uint64
	// These count the frames that an InprocNetwork deliberately dropped, duplicated,
	// lost to a link cut, reordered or delayed.
	FramesLost, FramesDuplicated, FramesLostOnDisconnect, FramesReordered, FramesDelayed atomic.Uint64

	EnvelopesPerFrame measure.Counts
	// ListenerRejections counts the connections and calls that the listener rejected or closed to
	// limit memory use.
	ListenerRejections guard.Counters

	envelopesDropped, controlMessagesDropped, nodeReportsDropped [queueOutcomeCount]atomic.Uint64
	rejectionsByReason                                           [len(errorStatusMappings)]atomic.Uint64
}

type namedCounter struct {
	name, help string
	value      *atomic.Uint64
}

func (c *Counters) unlabeledCounters() []namedCounter {
	return []namedCounter{
		{"transport_frames_sent_total", "Frames (batches of messages) sent to peers.", &c.FramesSent},
		{"transport_frames_received_total", "Frames (batches of messages) received from peers.", &c.FramesReceived},
		{"transport_envelopes_sent_total", "Raft messages sent to peers, excluding heartbeats.", &c.EnvelopesSent},
		{"transport_envelopes_received_total", "Raft messages received from peers, excluding heartbeats.",
			&c.EnvelopesReceived},
		{"transport_heartbeats_sent_total", "Raft heartbeats and heartbeat responses sent to peers.",
			&c.HeartbeatsSent},
		{"transport_heartbeats_received_total", "Raft heartbeats and heartbeat responses received from peers.",
			&c.HeartbeatsReceived},
		{"transport_heartbeats_folded_total",
			"Raft heartbeats that this node skipped because a newer heartbeat for the same replica was ready to send.",
			&c.HeartbeatsCoalesced},
		{"transport_controls_sent_total", "Control messages (non-Raft messages between nodes) sent to peers.",
			&c.ControlMessagesSent},
		{"transport_controls_received_total", "Control messages (non-Raft messages between nodes) received from peers.",
			&c.ControlMessagesReceived},
		{
			"transport_controls_folded_total",
			"Control messages (non-Raft messages between nodes) that this node skipped because a newer version " +
				"was ready to send.",
			&c.ControlMessagesCoalesced,
		},
		{"transport_reports_sent_total", "Status reports that this node sent to the leader of the metadata Raft group.",
			&c.NodeReportsSent},
		{
			"transport_reports_folded_total",
			"Periodic node status reports to the metadata leader that this node skipped because a newer report " +
				"was ready to send.",
			&c.NodeReportsCoalesced,
		},
		{
			"transport_losses_reported_total",
			"Times the network layer warned a Raft leader on this node that an AppendEntries message may not have " +
				"reached a follower.",
			&c.LostAppendReports,
		},
		{"transport_bytes_sent_total", "Bytes written to peer connections.", &c.BytesSent},
		{"transport_bytes_received_total", "Bytes read from peer connections.", &c.BytesReceived},
		{"transport_connects_total",
			"Connections that this node opened to peers, counted after a successful handshake.", &c.ConnectionsOpened},
		{"transport_connections_lost_total", "Established peer connections that were lost.", &c.ConnectionsLost},
		{"transport_connect_failures_total", "Failed attempts to connect to a peer.", &c.ConnectFailures},
		{"transport_rpcs_total",
			"AppendEntries and RequestVote requests that this node accepted as separate RPCs instead of in a batch.",
			&c.UnaryRPCsAccepted},
		{"transport_snapshots_sent_total", "Snapshot transfers started by this node.", &c.SnapshotsSent},
		{"transport_snapshots_broken_total", "Snapshot transfers that ended without a response from the receiver.",
			&c.SnapshotsInterrupted},
		{"transport_snapshots_refused_total",
			"Snapshots not sent because too many transfers were in progress or the peer's address is unknown.",
			&c.SnapshotsRefused},
		{"transport_snapshot_streams_resumed_total", "Snapshot transfers resumed on a new stream.",
			&c.SnapshotStreamsResumed},
		{"transport_snapshot_chunks_sent_total", "Snapshot chunks sent to peers.", &c.SnapshotChunksSent},
		{"transport_snapshot_chunks_received_total", "Snapshot chunks received from peers.", &c.SnapshotChunksReceived},
	}
}

// inprocFaultCounters returns the counters of injected faults, which only an InprocNetwork
// increments.
func (c *Counters) inprocFaultCounters() []namedCounter {
	return []namedCounter{
		{"transport_inproc_chunks_spoilt_total", "Snapshot chunks in which the in-process test network flipped a bit.",
			&c.SnapshotChunksCorrupted},
		{
			"transport_inproc_chunks_lost_total",
			"Snapshot chunks and their responses that were lost when the in-process test network " +
				"interrupted a transfer.",
			&c.SnapshotChunksLost,
		},
		{"transport_inproc_frames_lost_total", "Message batches that the in-process test network deliberately dropped.",
			&c.FramesLost},
		{"transport_inproc_frames_doubled_total",
			"Message batches that the in-process test network deliberately delivered twice.", &c.FramesDuplicated},
		{"transport_inproc_frames_late_total", "Message batches that the in-process test network deliberately delayed.",
			&c.FramesDelayed},
		{"transport_inproc_frames_overtaken_total",
			"Message batches that the in-process test network delivered out of order.", &c.FramesReordered},
		{"transport_inproc_frames_cut_total",
			"Message batches that were in flight when the in-process test network cut a connection.",
			&c.FramesLostOnDisconnect},
	}
}

// EachFaultCounter calls f for each counter of the faults that an InprocNetwork injects.
func (c *Counters) EachFaultCounter(f func(name, label, value, help string, v uint64)) {
	for _, n := range c.inprocFaultCounters() {
		f(n.name, "", "", n.help, n.value.Load())
	}
}

// Each calls f for every counter. For a counter without a label, label and value are empty.
func (c *Counters) Each(f func(name, label, value, help string, v uint64)) {
	for _, n := range c.unlabeledCounters() {
		f(n.name, "", "", n.help, n.value.Load())
	}

	for outcome := NotConnected; outcome < queueOutcomeCount; outcome++ {
		f("transport_envelopes_dropped_total", "reason", outcome.String(),
			"Raft messages and heartbeats dropped before they were sent.", c.envelopesDropped[outcome].Load())
	}

	for outcome := NotConnected; outcome < queueOutcomeCount; outcome++ {
		f("transport_controls_dropped_total", "reason", outcome.String(),
			"Control messages (non-Raft messages between nodes) that this node dropped instead of sending.",
			c.controlMessagesDropped[outcome].Load())
	}

	for outcome := NotConnected; outcome < queueOutcomeCount; outcome++ {
		f("transport_reports_dropped_total", "reason", outcome.String(),
			"Periodic node status reports to the metadata leader that this node dropped instead of sending.",
			c.nodeReportsDropped[outcome].Load())
	}

	for i := range errorStatusMappings {
		f("transport_refused_total", "reason", errorStatusMappings[i].reason,
			"Handshakes, message batches and RPCs from other nodes that this node rejected.",
			c.rejectionsByReason[i].Load())
	}
	c.ListenerRejections.Each("transport", f)
}

// EachHistogram calls f for every histogram.
func (c *Counters) EachHistogram(f func(name, label, value, help string, r measure.Reading)) {
	f("transport_frame_envelopes", "", "", "Number of Raft messages in each batch sent to a peer, "+
		"excluding heartbeats. Only batches with at least one such message are measured.", c.EnvelopesPerFrame.Read())
}

// EnvelopesDropped returns the number of Raft messages, including heartbeats, that were dropped for
// reason f.
func (c *Counters) EnvelopesDropped(f QueueOutcome) uint64 { return c.envelopesDropped[f].Load() }

// RejectionCount returns the number of handshakes, frames and unary calls rejected with err.
func (c *Counters) RejectionCount(err error) uint64 {
	if i := errorStatusMappingIndex(err); i >= 0 {
		return c.rejectionsByReason[i].Load()
	}
	return 0
}

func (c *Counters) countPeerRejection(err error) {
	if i := errorStatusMappingIndex(err); i >= 0 {
		c.rejectionsByReason[i].Add(1)
	}
}

func (c *Counters) countEnvelopeOutcome(f QueueOutcome) {
	switch {
	case f.Dropped():
		c.envelopesDropped[f].Add(1)
	case f == Coalesced:
		c.HeartbeatsCoalesced.Add(1)
	}
}

func (c *Counters) countControlMessageOutcome(f QueueOutcome) {
	switch {
	case f.Dropped():
		c.controlMessagesDropped[f].Add(1)
	case f == Coalesced:
		c.ControlMessagesCoalesced.Add(1)
	}
}

func (c *Counters) countNodeReportOutcome(f QueueOutcome) {
	switch {
	case f.Dropped():
		c.nodeReportsDropped[f].Add(1)
	case f == Coalesced:
		c.NodeReportsCoalesced.Add(1)
	}
}

func (c *Counters) countDroppedOnDisconnect(envelopes, controls int) {
	c.envelopesDropped[ConnectionLost].Add(uint64(envelopes))
	c.controlMessagesDropped[ConnectionLost].Add(uint64(controls))
}

func (c *Counters) countSentFrame(f *raftv1.Frame) {
	c.FramesSent.Add(1)
	c.EnvelopesSent.Add(uint64(len(f.GetEnvelopes())))
	if n := len(f.GetEnvelopes()); n > 0 {
		c.EnvelopesPerFrame.Observe(n)
	}

	c.HeartbeatsSent.Add(uint64(len(f.GetHeartbeats())))
	c.ControlMessagesSent.Add(uint64(len(f.GetControls())))
	if f.GetReport() != nil {
		c.NodeReportsSent.Add(1)
	}
}

func (c *Counters) countReceivedFrame(f *raftv1.Frame) {
	c.FramesReceived.Add(1)
	c.EnvelopesReceived.Add(uint64(len(f.GetEnvelopes())))
	c.HeartbeatsReceived.Add(uint64(len(f.GetHeartbeats())))
	c.ControlMessagesReceived.Add(uint64(len(f.GetControls())))
}

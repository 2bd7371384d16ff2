package dispatch

import (
	"sync/atomic"

	"github.com/multiraftd/multiraftd/raftcore/measure"
	"github.com/multiraftd/multiraftd/router/reason"
	"github.com/multiraftd/multiraftd/transport/guard"
)

// Counters holds the router metrics of one node.
type Counters struct {
	// Nanos is a monotonic clock for measuring durations. If it is nil, appends are not timed.
	Nanos func() int64

	UnknownGroup      atomic.Uint64 // times a peer addressed a Raft group with no local replica
	PeerGroupUnknown  atomic.Uint64 // times a peer had no replica of the addressed Raft group
	PeerReplicaFailed atomic.Uint64
	ReplicasFailed    atomic.Uint64
	ReplicasDamaged   atomic.Uint64 // replicas stopped because their data is corrupt
	ReplicasDeleted   atomic.Uint64

	AppendsAdmitted atomic.Uint64
	AppendsRefused  [reason.Count]atomic.Uint64
	Forwarded       atomic.Uint64 // requests forwarded to another node
	ReadBatches     atomic.Uint64
	ReadBytes       atomic.Uint64
	RecentReadBytes atomic.Uint64 // the part of ReadBytes that came from memory
	Abandoned       atomic.Uint64 // proposals whose outcome is unknown
	// Shed counts the connections and requests that the client listener rejected to limit memory
	// use.
	Shed guard.Counters

	Append  measure.Durations // append latency, from admission to acknowledgment
	Read    measure.Durations // latency of reading one chunk of batches from the store
	ReadEnd measure.Durations // latency of a linearizable log end offset lookup
}

// Now returns the monotonic time in nanoseconds, or 0 if Nanos is nil.
func (c *Counters) Now() int64 {
	if c.Nanos == nil {
		return 0
	}
	return c.Nanos()
}

// EachHistogram calls f for every histogram.
func (c *Counters) EachHistogram(f func(name, label, value, help string, r measure.Reading)) {
	f("append_duration_seconds", "", "", "Time from accepting an append to acknowledging it, for Kafka produce "+
		"batches and streamed gRPC appends. Includes appends forwarded to another node.", c.Append.Read())
	f("log_read_duration_seconds", "", "", "Latency of one read of record batches from storage.", c.Read.Read())
	f("log_read_end_duration_seconds", "", "",
		"Latency of looking up log end offsets on this node, including the time to confirm Raft leadership.",
		c.ReadEnd.Read())
}

// Each calls f for every counter.
func (c *Counters) Each(f func(name, label, value, help string, v uint64)) {
	f("router_messages_unknown_group_total", "", "",
		"Times that another node sent messages for a Raft group that has no replica on this node.",
		c.UnknownGroup.Load())
	f("router_peer_group_unknown_total", "", "",
		"Times that another node rejected Raft messages from this node because it has no replica "+
			"of the Raft group.", c.PeerGroupUnknown.Load())
	f("router_peer_replica_failed_total", "", "",
		"Times that another node reported that one of its replicas had failed.", c.PeerReplicaFailed.Load())
	f("router_replicas_failed_total", "", "",
		"Replicas on this node that were stopped because an internal consistency check failed.",
		c.ReplicasFailed.Load())
	f("router_replicas_damaged_total", "", "",
		"Replicas on this node that were permanently stopped because their stored data is corrupt.",
		c.ReplicasDamaged.Load())
	f("router_replicas_deleted_total", "", "",
		"Replicas that this node deleted because the cluster metadata no longer assigns them to it.",
		c.ReplicasDeleted.Load())
	f("router_appends_admitted_total", "", "", "Appends that this node accepted and passed to one of its replicas.",
		c.AppendsAdmitted.Load())
	for r := range reason.Count {
		f("router_appends_failed_total", "reason", r.MetricLabel(), "Appends for which this node returned an error.",
			c.AppendsRefused[r].Load())
	}

	f("router_forwarded_total", "", "", "gRPC calls and streamed appends that this node forwarded to another node.",
		c.Forwarded.Load())
	f("router_proposals_abandoned_total", "", "",
		"Raft proposals whose outcome is unknown because the replica on this node failed or did not return "+
			"a result in time.", c.Abandoned.Load())
	c.Shed.Each("router", f)
	f("log_read_batches_total", "", "", "Record batches read by clients.", c.ReadBatches.Load())
	f("log_read_bytes_total", "", "", "Bytes of record batches read by clients.", c.ReadBytes.Load())
	f("log_memory_read_bytes_total", "", "",
		"Bytes of record batches that clients read from memory, because they follow a producer.",
		c.RecentReadBytes.Load())
}

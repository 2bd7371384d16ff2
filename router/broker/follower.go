package broker

import (
	"context"
	"errors"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/router/broker/request"
)

// ReplicaSelector decides which replica serves a consumer that has named its rack (KIP-392). It
// sends no messages, so it does not wake idle Raft groups.
type ReplicaSelector struct{ local *Local }

// NewReplicaSelector returns the ReplicaSelector for the clients of d.
func NewReplicaSelector(d *Local) ReplicaSelector { return ReplicaSelector{d} }

// LocalRack returns this node's rack, or "" if it has none.
func (s ReplicaSelector) LocalRack() string {
	n, _ := s.local.Table().Meta.Node(s.local.deps.Backend.Node()) // an unknown node is nil and has no rack
	return n.GetRack()
}

// FollowersInRack returns the nodes in a rack to which partition leader l may redirect a consumer.
// Each such node has an in-sync voter of the partition, is not draining or stopping, and has been
// reachable for an election timeout.
func (s ReplicaSelector) FollowersInRack(l *LeaderPartition, rack string) []*metav1.Node {
	b := s.local.deps.Backend
	return followersInRack(l.replica.Status.Load(), rack, func(id raftcore.NodeID) *metav1.Node {
		return lookupHealthyNode(b, id)
	})
}

// followersInRack returns the nodes in a rack to which a Kafka or gRPC consumer may be redirected.
// It returns no nodes unless st is a leader's status. The lookUp function returns nil for a node
// that must not receive consumers.
func followersInRack(st *actors.Status, rack string, lookUp func(raftcore.NodeID) *metav1.Node) (nodes []*metav1.Node) {
	for _, p := range st.Progress {
		n := lookUp(p.Node)
		if n != nil && n.GetRack() == rack && p.Node != st.Node &&
			n.GetState() != metav1.NodeState_NODE_STATE_DRAINING && st.IsInSyncVoter(p) {
			nodes = append(nodes, n)
		}
	}
	return nodes
}

// lookupHealthyNode returns a node's metadata. It returns nil if the node is unknown, or is another
// node that is stopping or was recently unreachable.
func lookupHealthyNode(b request.Backend, id raftcore.NodeID) *metav1.Node {
	if n, ok := b.Table().Meta.Node(id); ok && (id == b.Node() || b.Liveness().IsStable(id)) {
		return n
	}
	return nil
}

// RemoteLeaderNode returns the node that leads a partition, or 0 if the leader is unknown or is
// this node. If there is no current leader and orLastKnown is true, it uses the last leader that
// the local replica knew.
func (s ReplicaSelector) RemoteLeaderNode(p *metav1.Partition, orLastKnown bool) raftcore.NodeID {
	backend := s.local.deps.Backend
	g := raftcore.GroupID(p.GetGroupId())
	leader := backend.Leader(g).Node
	if h, hosted := backend.Table().Replica(g); leader == 0 && orLastKnown && hosted {
		if st := h.Status.Load(); st != nil {
			leader = st.LastLeader
		}
	}

	if leader == backend.Node() {
		return 0
	}
	return leader
}

// Follower returns a handle for reading from the replica that w watches. It returns nil unless that
// replica is an in-sync follower. w notifies the caller when the replica's in-sync status changes.
//
// If uncommitted is true, reads end at the high watermark and include aborted records. Reads always
// include transaction markers.
func (s ReplicaSelector) Follower(w *PartitionWatch, partitionNumber int32, uncommitted bool) *Follower {
	if w.replica == nil || !w.replica.ServesFollowerReads() {
		return nil
	}

	return &Follower{LeaderPartition{
		reader:      s.local.broker.Reader,
		replica:     w.replica,
		partition:   uint32(partitionNumber),
		Term:        w.replica.Status.Load().Term,
		Uncommitted: uncommitted,
		WithMarkers: true,
	}}
}

// LocalFollower returns a handle for this node's replica of a partition, even if it lags. It returns
// nil if the node has no running replica.
func (d *Local) LocalFollower(topic string, partitionNumber int32) *Follower {
	table := d.Table()
	t, _ := table.Meta.TopicByName(topic)
	g, err := request.RaftGroupOf(table, t.GetTopicId(), uint32(partitionNumber))
	h, isHosted := table.Replica(g)
	if t == nil || err != nil || !isHosted {
		return nil
	}

	if st := h.Status.Load(); st == nil || st.Failure != "" {
		return nil
	}
	return &Follower{LeaderPartition{reader: d.broker.Reader, replica: h, partition: uint32(partitionNumber)}}
}

// Follower is a read-only handle for a partition that this node follows. It never reports an offset
// as out of range, because only the leader knows the partition's current bounds. It returns
// partition.ErrFetchFromLeader instead.
type Follower struct {
	// localReader implements the reads from the local store. Its leader-only methods must not be
	// called.
	localReader LeaderPartition
}

// AwaitOffset waits until the follower has every record before the given offset, or until the
// deadline. The wait is needed because a consumer that was redirected from the leader can be
// slightly ahead of the follower. If records are still missing afterward, the next read returns an
// error.
func (f *Follower) AwaitOffset(ctx context.Context, from raftcore.Offset, deadline time.Time) {
	if from <= f.localReader.replica.Status.ConsumerBounds().HighWatermark || !time.Now().Before(deadline) {
		return
	}
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	r := readCursor{reader: f.localReader.reader, ctx: ctx, replica: f.localReader.replica}
	_ = r.awaitReadable(from - 1) // the caller's next read fails if the offset is still missing
}

// Read returns batches from this follower, starting with the batch that contains the given offset.
// bytesMax is a soft limit, as in LeaderPartition.Read.
func (f *Follower) Read(ctx context.Context, from raftcore.Offset, bytesMax int) (Records, error) {
	return f.ReadWithEntryLimit(ctx, from, bytesMax, 0)
}

// ReadWithEntryLimit is like LeaderPartition.ReadWithEntryLimit.
func (f *Follower) ReadWithEntryLimit(
	ctx context.Context, from raftcore.Offset, bytesMax, entryBytesMax int,
) (Records, error) {
	c, err := f.localReader.readLocal(ctx, from, bytesMax, entryBytesMax)
	if outside, ok := errors.AsType[*partition.OutOfRangeError](err); ok {
		return Records{}, partition.CheckFollowerFetchOffset(from, outside.LogStart, outside.HighWatermark)
	}
	if err != nil || len(c.Batches) > 0 || c.Next > from || c.UnreadEntryBytes > 0 {
		return c, f.localReader.reader.readError(err)
	}
	return f.ReadBoundsOnly(ctx, from)
}

// ReadBoundsOnly returns the partition's offsets as Read would, but no batches.
func (f *Follower) ReadBoundsOnly(ctx context.Context, from raftcore.Offset) (Records, error) {
	b, err := f.localReader.Offsets(ctx)
	if err == nil {
		err = partition.CheckFollowerFetchOffset(from, b.LogStart, b.HighWatermark)
	}

	return Records{
		Chunk: partition.Chunk{
			Next:          from,
			LastStable:    b.LastStable,
			HighWatermark: b.HighWatermark,
			LogStart:      b.LogStart,
		},
	}, err
}

// CheckLastFetchedEpoch checks that the follower has the last record that a consumer read. That
// record is the one before the consumer's fetch offset, and must have the given term. On a mismatch
// it returns partition.ErrFetchFromLeader, because only the leader may report a log divergence.
func (f *Follower) CheckLastFetchedEpoch(ctx context.Context, term uint64, from raftcore.Offset) error {
	r, err := f.localReader.newCursor(ctx)
	if err != nil {
		return err
	}
	if d, err := f.localReader.findDivergenceInStore(r, term, from); d == nil {
		return request.ClientError(f.localReader.reader.deps.Backend, err)
	}
	return partition.ErrFetchFromLeader
}

// MayHaveRecords reports whether a read from this follower at the given offset might return
// records. A false result is certain, but a true result is not.
func (f *Follower) MayHaveRecords(from raftcore.Offset) bool {
	return f.localReader.MayHaveRecords(from)
}

// ReadableEnd returns the offset at which reads from this follower end: highWatermark for reads of
// uncommitted records, and otherwise lastStable.
func (f *Follower) ReadableEnd(lastStable, highWatermark raftcore.Offset) raftcore.Offset {
	return f.localReader.ReadableEnd(lastStable, highWatermark)
}

// FetchedInSession records, for consumer lag monitoring, that a consumer fetches from this follower
// in a fetch session. See LeaderPartition.FetchedInSession.
func (f *Follower) FetchedInSession(
	fetcher Fetcher, session *SessionActivity, w *PartitionWatch, from raftcore.Offset,
) {
	f.localReader.FetchedInSession(fetcher, session, w, from)
}

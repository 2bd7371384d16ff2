package broker

import (
	"github.com/multiraftd/multiraftd/actors"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/broker/lag"
	"github.com/multiraftd/multiraftd/router/dispatch"
)

// PartitionWatch notifies a consumer of the next change to a partition's local replica: a write, a
// change of leader or in-sync status, a failure or a stop (see actors.Watch). It is not safe for
// concurrent use.
type PartitionWatch struct {
	watch   actors.Watch
	replica *dispatch.ReplicaHandle // nil if the watch is not in use
	session *SessionActivity        // the fetch session that was last passed to FetchedInSession
}

// WatchedReplica is the state of a partition's local replica at the time of a WatchPartition call.
// It is the zero value if this node has no running replica.
type WatchedReplica struct {
	Leader   *LeaderPartition // nil unless the replica is the leader and is ready to serve reads
	Term     uint64           // the replica's Raft term
	Electing bool             // the replica knows no leader, or has just been elected and is not ready yet
	Failed   bool
}

// WatchPartition makes w watch the partition's local replica for its next change, and returns that
// replica's current state. The partition must exist in the topic. The call wakes no idle replica and
// does not read the store. The caller must eventually call w.Stop.
func (d *Local) WatchPartition(
	w *PartitionWatch, watcher actors.Watcher, topic *metav1.Topic, partition int32,
) WatchedReplica {
	h, hosted := d.Table().Replica(raftcore.GroupID(topic.GetPartitions()[partition].GetGroupId()))
	if h != w.replica {
		w.Stop()
		w.replica = h
		w.watch.Watcher, w.watch.ReadsRecent = watcher, true
	}

	if !hosted {
		return WatchedReplica{}
	}

	h.Status.Watch(&w.watch)
	switch st, self := h.Status.Load(), d.deps.Backend.Node(); {
	case st == nil: // the replica is still starting
		return WatchedReplica{Electing: true}
	case st.Failure != "":
		return WatchedReplica{Failed: true}
	case h.Status.Stopped():
		return WatchedReplica{}
	case st.Leader != self || st.AppliedTerm != st.Term:
		return WatchedReplica{Term: st.Term, Electing: st.Leader == 0 || st.Leader == self}
	default:
		return WatchedReplica{
			Term: st.Term,
			Leader: &LeaderPartition{
				reader:    d.broker.Reader,
				appender:  d.broker.Appender,
				replica:   h,
				topicID:   topic.GetTopicId(),
				partition: uint32(partition),
				Term:      st.Term,
			},
		}
	}
}

// Offsets returns the offsets of the watched replica, which may lag behind the leader's. It
// returns false if this node has no replica, or the replica is still starting.
func (w *PartitionWatch) Offsets() (Offsets, bool) {
	if w.replica == nil || w.replica.Status.Load() == nil {
		return Offsets{}, false
	}

	b := w.replica.Status.ConsumerBounds()
	return Offsets{b.LogStart, b.LastStable, b.HighWatermark}, true
}

// Stop ends the watch. WatchPartition can start it again.
func (w *PartitionWatch) Stop() {
	if w.replica == nil {
		return
	}

	w.replica.Status.Unwatch(&w.watch)
	if w.session != nil {
		lag.LeaveFetchSession(w.replica, w.session)
	}

	w.replica = nil
	w.session = nil
}

package node

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"time"

	"github.com/multiraftd/multiraftd/internal/topicsetting"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/raftcore/store/disk"
	"github.com/multiraftd/multiraftd/raftcore/store/engine"
	"github.com/multiraftd/multiraftd/router/dispatch"
)

// lagCheckElectionTimeouts exceeds the time after which a lagging follower clears actors.Status.InSync.
const lagCheckElectionTimeouts = 5

// erasureObserver supplies the facts about the cluster that the store needs to erase deleted data.
type erasureObserver struct {
	node     *Node
	deadline time.Duration

	meta   *metadata.State // the source of delays
	delays *engine.EraseDelays

	lagCheckedAt time.Time
	inSyncChecks int // consecutive checks in which no replica lagged
}

func (n *Node) erasureOptions() *disk.ErasureOptions {
	deadline := cmp.Or(n.cfg.EraseDeadline, topicsetting.DefaultFileDeleteDelayMs*time.Millisecond)
	o := &erasureObserver{node: n, deadline: deadline}
	return &disk.ErasureOptions{Deadline: deadline, Observe: o.observe}
}

func (o *erasureObserver) observe() (isCurrent bool, delays *engine.EraseDelays) {
	n := o.node
	if !n.actorsStarted.Load() {
		return false, nil
	}

	table := n.core.Table()
	if table.Meta != o.meta {
		o.meta, o.delays = table.Meta, eraseDelaysOf(table.Meta, n.core.Node(), o.deadline)
	}

	if time.Since(o.lagCheckedAt) >= lagCheckElectionTimeouts*n.cfg.ElectionTimeout {
		o.lagCheckedAt = time.Now()
		o.inSyncChecks++
		if !n.core.Informed() || hasLaggingPartition(table) {
			o.inSyncChecks = 0
		}
	}
	return o.inSyncChecks >= 2, o.delays
}

// hasLaggingPartition ignores the replicas that have failed, because they may never catch up.
func hasLaggingPartition(table *dispatch.Table) bool {
	return slices.ContainsFunc(table.Groups(), func(g raftcore.GroupID) bool {
		topic, _, isListed := table.Meta.Partition(g)
		if !isListed || topic == table.Meta.Coordinators() {
			return false
		}

		h, _ := table.Replica(g)
		s := h.Status.Load()
		return s == nil || s.Failure == "" && s.Leader != s.Node && !s.InSync
	})
}

// eraseDelaysOf lists the partitions on a node whose topic sets file.delete.delay.ms below the deadline.
func eraseDelaysOf(meta *metadata.State, n raftcore.NodeID, deadline time.Duration) *engine.EraseDelays {
	delays := &engine.EraseDelays{
		MillisByGroup: map[raftcore.GroupID]int64{},
		IsKnown: func(g raftcore.GroupID) bool {
			_, _, isListed := meta.Partition(g)
			return isListed || meta.Waits(g)
		},
	}

	addTopic := func(t *metav1.Topic) {
		value, _ := metadata.LookupSetting(t.GetConfig(), topicsetting.FileDeleteDelayMs)
		millis, err := strconv.ParseInt(value, 10, 64)
		if err != nil || millis >= deadline.Milliseconds() { // a stored value is valid, so the error means unset
			return
		}

		for _, p := range t.GetPartitions() {
			g := metadata.RaftGroupOfPartition(p)
			members := slices.Concat(g.Current, g.Open.Voters)
			if slices.ContainsFunc(members, func(m metadata.Member) bool { return m.Node == n }) {
				delays.MillisByGroup[g.ID] = millis
			}
		}
	}

	for t := range meta.Topics() {
		addTopic(t)
	}
	for _, deleted := range meta.Deleted() {
		addTopic(deleted.GetTopic())
	}
	return delays
}

// eraseDeleted does nothing for a store of the caller, whose files the node does not manage.
func (n *Node) eraseDeleted(ctx context.Context) error {
	if kv, ok := n.kv.(disk.Eraser); ok && n.cfg.KV == nil {
		return kv.EraseDeleted(ctx)
	}
	return nil
}

// collectDeletionAge has no series for an in-memory store.
func collectDeletionAge(s *scrapeSnapshot, f emitSeriesFunc) {
	if kv, ok := s.nodeMetrics.kv.(disk.Eraser); ok {
		f(kv.OldestDeletionAge().Seconds())
	}
}

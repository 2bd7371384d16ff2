package dispatch

import (
	"maps"
	"math"
	"slices"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// routerState is the state that all components of a Router share: the local replicas and the
// cluster metadata.
type routerState struct {
	cfg    Config
	writer *actor.PID
	clock  *actor.PID
	// repairer is nil until the node first needs one.
	repairer *actor.PID
	meta     *metadata.State

	groups    map[raftcore.GroupID]*Hosted
	ids       []raftcore.GroupID // the keys of groups, ascending
	byPID     map[string]*Hosted
	fullPeers map[raftcore.NodeID]int // peers with a full disk, and the ticks until that expires
	deleted   func() []metadata.Removal
	summary   replicaSummary

	published hostedSet // groups and ids as last published
	// dirty is set if groups has changed since it was published. publishing is set while a publish
	// message is in the Router's mailbox.
	dirty, publishing bool
}

// host adds a replica to the table.
func (r *routerState) host(h *Hosted) {
	if i, ok := slices.BinarySearch(r.ids, h.Group); !ok {
		r.ids = slices.Insert(r.ids, i, h.Group)
	}
	r.groups[h.Group], r.byPID[h.PID.Id], r.dirty, r.summary.stale = h, h, true, true
}

// unhost removes a replica from the table.
func (r *routerState) unhost(h *Hosted) {
	if i, ok := slices.BinarySearch(r.ids, h.Group); ok {
		r.ids = slices.Delete(r.ids, i, i+1)
	}
	delete(r.groups, h.Group)
	delete(r.byPID, h.PID.Id)
	r.dirty, r.summary.stale = true, true
}

// publishSoon schedules one publish for all the changes that are waiting in the mailbox, because
// publishing copies the whole table.
func (r *routerState) publishSoon(ctx actor.Context) {
	if !r.publishing {
		r.publishing = true
		ctx.Send(ctx.Self(), publish{})
	}
}

func (r *routerState) publish() {
	r.publishing = false
	if r.dirty {
		r.dirty = false
		r.published = hostedSet{maps.Clone(r.groups), slices.Clone(r.ids), r.published.version + 1}
	}
	r.cfg.Tables.table.Store(&Table{hostedSet: r.published, Full: slices.Sorted(maps.Keys(r.fullPeers)), Meta: r.meta, Deleted: r.deleted()})
}

// topicDeleted reports whether, according to the local metadata, the topic existed and is
// permanently deleted.
func (r *routerState) topicDeleted(id uint64) bool {
	meta := r.cfg.Tables.Load().Meta
	_, ok := meta.Topic(id)
	_, waits := meta.DeletedTopic(id)
	return !ok && !waits && id < meta.Allocators().Topic
}

// topicMissedTo returns the time, in Unix milliseconds, until which a topic was unreadable because
// it was deleted. It returns math.MaxInt64 if the topic is still awaiting a possible undelete.
func (r *routerState) topicMissedTo(id uint64) int64 {
	meta := r.cfg.Tables.Load().Meta
	if _, waits := meta.DeletedTopic(id); waits {
		return math.MaxInt64
	}
	t, _ := meta.Topic(id)
	return t.GetUndeletedMs()
}

// vouch returns a function that reports whether the metadata assigns a replica of g to a node.
// Replicas use it to verify the senders of Raft messages (invariant 16 in docs/invariants.md).
func (r *routerState) vouch(g raftcore.GroupID) func(raftcore.ReplicaID, raftcore.NodeID) bool {
	return func(id raftcore.ReplicaID, n raftcore.NodeID) bool { return r.cfg.Tables.Load().Meta.Vouches(g, id, n) }
}

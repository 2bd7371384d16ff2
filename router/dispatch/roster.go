package dispatch

import (
	"maps"
	"math"
	"slices"

	"github.com/asynkron/protoactor-go/actor"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// roster is what all parts of a Router share: the replicas that are here, and what metadata say.
type roster struct {
	cfg    Config
	writer *actor.PID
	clock  *actor.PID
	// repairer is nil until the node first needs one.
	repairer *actor.PID
	meta     *metadata.State

	groups  map[raftcore.GroupID]*Hosted
	ids     []raftcore.GroupID // the keys of groups, ascending
	byPID   map[string]*Hosted
	full    map[raftcore.NodeID]int // peers whose disk has no room: for how many ticks that holds
	deleted func() []metadata.Removal
	census  census

	shown hosting // groups and ids as they were published last
	// unshown says that groups have changed since; publishing, that a publish is in the Router's own mailbox.
	unshown, publishing bool
}

// host puts a replica into the table.
func (r *roster) host(h *Hosted) {
	if i, ok := slices.BinarySearch(r.ids, h.Group); !ok {
		r.ids = slices.Insert(r.ids, i, h.Group)
	}
	r.groups[h.Group], r.byPID[h.PID.Id], r.unshown, r.census.due = h, h, true, true
}

// unhost takes one out of it.
func (r *roster) unhost(h *Hosted) {
	if i, ok := slices.BinarySearch(r.ids, h.Group); ok {
		r.ids = slices.Delete(r.ids, i, i+1)
	}
	delete(r.groups, h.Group)
	delete(r.byPID, h.PID.Id)
	r.unshown, r.census.due = true, true
}

// publishSoon publishes once for all births and deaths that wait in the mailbox: the table is copied as a whole.
func (r *roster) publishSoon(ctx actor.Context) {
	if !r.publishing {
		r.publishing = true
		ctx.Send(ctx.Self(), publish{})
	}
}

func (r *roster) publish() {
	r.publishing = false
	if r.unshown {
		r.unshown = false
		r.shown = hosting{maps.Clone(r.groups), slices.Clone(r.ids), r.shown.version + 1}
	}
	r.cfg.Tables.p.Store(&Table{hosting: r.shown, Full: slices.Sorted(maps.Keys(r.full)), Meta: r.meta, Deleted: r.deleted()})
}

// topicDeleted says that there was a topic of that id, as far as this node knows, and that nobody can take it back.
func (r *roster) topicDeleted(id uint64) bool {
	meta := r.cfg.Tables.Load().Meta
	_, ok := meta.Topic(id)
	_, waits := meta.DeletedTopic(id)
	return !ok && !waits && id < meta.Allocators().Topic
}

// topicMissedTo says until when nobody could read a topic, since it was deleted: the end of time for one that still is.
func (r *roster) topicMissedTo(id uint64) int64 {
	meta := r.cfg.Tables.Load().Meta
	if _, waits := meta.DeletedTopic(id); waits {
		return math.MaxInt64
	}
	t, _ := meta.Topic(id)
	return t.GetUndeletedMs()
}

// vouch lets a replica speak for a node when metadata placed it there (rule 16).
func (r *roster) vouch(g raftcore.GroupID) func(raftcore.ReplicaID, raftcore.NodeID) bool {
	return func(id raftcore.ReplicaID, n raftcore.NodeID) bool { return r.cfg.Tables.Load().Meta.Vouches(g, id, n) }
}

package main

import (
	"math/rand/v2"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// lingering has joint memberships last: the entry that ends one is lost on its way until the time that stands here for it. Left alone,
// they are over after a tick, before the Controller has heard of them. nil = not in this world.
type lingering map[applied]time.Duration

// lingeringTime is enough for a report, a plan and a command.
const lingeringTime = 2 * electionTimeout

// drawLingering draws from a sequence of its own, as drawParting does.
func drawLingering(seed uint64) lingering {
	if rand.New(rand.NewPCG(seed, 61)).IntN(3) > 0 {
		return nil
	}
	return lingering{}
}

// lingers says whether what a node sends is lost for that.
func (w *world) lingers(n *node, env *raftv1.Envelope) bool {
	if w.lingering == nil || !w.faulty {
		return false
	}
	g := raftcore.GroupID(env.GetGroupId())
	end := applied{g, endOfJoint(n.status(g), env)}
	if end.index != 0 && w.lingering[end] == 0 {
		w.lingering[end] = w.now + lingeringTime
		w.fire(lingered, "group %d: entry %d, which ends its joint membership, reaches nobody for %v", g, end.index, lingeringTime)
	}
	return w.now < w.lingering[end]
}

// endOfJoint returns the entry in a leader's message that ends its joint membership, or 0. There is one change at a time: the next
// one does.
func endOfJoint(leader *actors.Status, env *raftv1.Envelope) raftcore.Index {
	if leader == nil || !leader.Joint {
		return 0
	}
	for _, e := range env.GetEntries() {
		if i := raftcore.Index(e.GetIndex()); e.GetType() == raftv1.EntryType_ENTRY_TYPE_CONF_CHANGE_V2 && i > leader.Applied {
			return i
		}
	}
	return 0
}

// watchLeaving: no replica is ordered deleted while it has a vote in a joint membership, unless damage has ended it anyway.
func (w *world) watchLeaving(meta *metadata.State, g raftcore.GroupID) {
	s := w.members[g]
	if s == nil {
		return
	}
	for _, id := range s.OutgoingIDs {
		key := replicaKey{g, id}
		if !w.rotting.hit[key] && meta.Removes(raftcore.NodeID(w.lives[key]), metadata.Removal{Group: g, Replica: id}) {
			w.violate("a voter is ordered deleted", "group %d, replica %d: the voters are %v, and still %v", g, id, s.VoterIDs, s.OutgoingIDs)
		}
	}
}

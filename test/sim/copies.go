package main

import (
	"math/rand/v2"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/multiraftd/multiraftd/actors"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// copies is how somebody changes their mind in a world: topics get another number of replicas, and moves that are under way are
// taken back, wherever they are.
type copies struct{ rnd *rand.Rand } // nil = not in this world

// drawCopies draws from a sequence of its own, as drawParting does.
func drawCopies(seed uint64) copies {
	if rnd := rand.New(rand.NewPCG(seed, 11)); rnd.IntN(3) == 0 {
		return copies{rnd}
	}
	return copies{}
}

// changeMinds does one of both, now and then while faults are on.
func (w *world) changeMinds() {
	rnd := w.copies.rnd
	if rnd == nil || !w.faulty {
		return
	}
	if l := w.leaderOf(raftcore.MetadataGroup); l != nil {
		if rnd.IntN(2) == 0 {
			w.resize(l, w.requests[rnd.IntN(len(w.requests))])
		} else {
			w.takeBack(l.core.Table().Meta)
		}
	}
	w.after(time.Duration(rnd.Int64N(int64(2*electionTimeout))), w.changeMinds)
}

// resize asks for another number of replicas, as AlterTopic does: only where the cluster may use that. There are always three at
// least, so that every group keeps a majority in the calm, and nodes for them, also when one is drained.
func (w *world) resize(l *node, r *topicRequest) {
	most := len(w.nodes)
	if w.keeping.drains {
		most--
	}
	if r.topic == 0 || r.deleting || r.away || r.create.GetReplicas() < 3 || most < 3 || !l.core.Version().Has(raftcore.FeatureAlterReplicationFactor) {
		return
	}
	replicas := uint32(3 + w.copies.rnd.IntN(min(most, metadata.ReplicasMax)-2))
	for _, l := range r.ledgers {
		l.copies = min(l.copies, int(replicas))
	}
	w.command(nil, &metav1.Command{Command: &metav1.Command_AlterTopic{AlterTopic: &metav1.AlterTopic{TopicId: r.topic, Replicas: proto.Uint32(replicas)}}},
		func(res actors.ProposeResult) {
			if res.Err == nil && res.Outcome.Verdict == raftcore.Accepted {
				w.fire(resized, "topic %d is to have %d replicas", r.topic, replicas)
			}
		})
}

// takeBack sends a group back to where it was, as MovePartition does with cancel.
func (w *world) takeBack(meta *metadata.State) {
	var moving []metadata.Group
	meta.Groups(func(g metadata.Group) bool {
		if g.Moving {
			moving = append(moving, g)
		}
		return true
	})
	if len(moving) == 0 {
		return
	}
	g := moving[w.copies.rnd.IntN(len(moving))]
	t := &metav1.SetTarget{GroupId: uint64(g.ID), Supersede: true, Ordered: true}
	for _, m := range g.Current {
		t.Voters = append(t.Voters, uint64(m.Node))
	}
	w.command(nil, &metav1.Command{Command: &metav1.Command_SetTarget{SetTarget: t}}, func(res actors.ProposeResult) {
		if res.Err == nil && res.Outcome.Verdict == raftcore.Accepted {
			w.fire(takenBack, "group %d is to go back to nodes %v", g.ID, t.GetVoters())
		}
	})
}

// misplaced says whether a group has another number of replicas than it should have.
func misplaced(meta *metadata.State, g raftcore.GroupID) bool {
	p, ok := meta.Group(g)
	return ok && p.Copies() != len(p.Current)
}

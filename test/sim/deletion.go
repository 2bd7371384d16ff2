package main

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/multiraftd/multiraftd/actors"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// A topic that is to be deleted stands long enough for no copy of the request for it to be on its way any more.
const (
	deletionMille  = 500
	standsMin      = 200 * time.Millisecond
	recreatedMille = 500
)

// deleteTopics lets a client want another topic, in some worlds, fill it, and delete it while there are faults.
func (ta *topicAdmin) deleteTopics() {
	w := ta.w
	if !w.chance(deletionMille) {
		return
	}
	w.loop.after(w.between(0, w.shape.duration/2), func() {
		var r *topicRequest
		r = ta.requestNamed("passing", 1+w.rnd.IntN(2), 3, func() {
			for i := range r.ledgers {
				w.clients.fillDoomed(r.ledgers[i])
			}
			w.loop.after(w.between(standsMin, w.shape.duration/2), r.delete)
		})
	})
}

// delete asks for the end of the topic until it is answered. Its producers expect nothing more.
func (r *topicRequest) delete() {
	if r.w.broken != nil {
		return
	}
	if r.away { // its client finds it gone
		r.w.loop.after(electionTimeout, r.delete)
		return
	}
	r.deleting = true
	for _, l := range r.ledgers {
		l.deleting = true
	}
	for _, p := range r.w.clients.producers {
		if p.log.deleting {
			p.stopped, p.queue = true, nil
		}
	}
	r.w.tell("topic %d is to be deleted", r.topic)
	r.askDeleted()
}

func (r *topicRequest) askDeleted() {
	if r.deleted {
		return
	}
	w := r.w
	w.command(nil, r.deletion(), func(res actors.ProposeResult) {
		if res.Err != nil || r.deleted {
			return
		}
		switch res.Outcome.Verdict {
		case raftcore.Accepted, raftcore.Duplicate:
			r.deleted = true
			w.fire(topicDeleted, "topic %d is deleted", r.topic)
			if w.chance(recreatedMille) {
				w.topics.requestNamed(r.create.GetName(), 1, 3, func() { w.fire(topicAgain, "") })
			}
		default:
			w.violate("a topic can't be deleted", "topic %d: %v", r.topic, res.Outcome.Verdict)
		}
	})
	w.loop.after(w.between(200*time.Millisecond, electionTimeout), r.askDeleted)
}

// shownBy is a life of a node.
type shownBy struct {
	node uint64
	life int
}

// watchDeletion: within a life, a node that has shown a topic, and then no more, does not show it again, unless it was taken back.
func (r *topicRequest) watchDeletion(n *node, shows bool) {
	if r.strayed {
		return
	}
	by := shownBy{n.id, n.life}
	before, known := r.shown[by]
	switch {
	case known && !before && shows:
		r.w.violate("a deleted topic is back", "node %d: topic %d, %s", n.id, r.topic, r.create.GetName())
	case known && before && !shows && !r.deleting:
		r.w.violate("a topic is gone", "node %d: topic %d, %s, which nobody has deleted", n.id, r.topic, r.create.GetName())
	}
	if known || shows {
		r.shown[by] = shows
	}
}

// returning is about deleted topics that wait. In half of its worlds somebody deletes topics that others use, and takes them back: the others
// ask on and on, and for them it was a long time without a leader. Whatever else is checked holds for such a topic as for any. In the other half
// deleted topics wait for a short time only, and nothing of them is left in the end.
type returning struct {
	w       *world
	rnd     *rand.Rand // nil = not in this world
	expires bool
	kept    bool // for a short time only, as the cluster has been told
}

// drawReturning draws from a sequence of its own, as drawParting does. It takes a cluster of this build's version.
func drawReturning(w *world, seed uint64) returning {
	rnd := rand.New(rand.NewPCG(seed, 17))
	if kind := rnd.IntN(4); kind < 2 && w.builds.first == raftcore.VersionKnown {
		return returning{w: w, rnd: rnd, expires: kind == 1}
	}
	return returning{w: w}
}

// regrets says that topics are taken back in this world. No disk is short in it: that would be the end of them.
func (rt *returning) regrets() bool { return rt.rnd != nil && !rt.expires }

func (rt *returning) between(lo, hi time.Duration) time.Duration {
	return lo + time.Duration(rt.rnd.Int64N(int64(hi-lo)))
}

// regret has somebody delete a topic, and think better of it, now and then while faults are on.
func (rt *returning) regret() {
	w := rt.w
	if rt.expires {
		rt.keepShortly()
		return
	}
	if !rt.regrets() || !w.faults.faulty {
		return
	}
	w.loop.after(rt.between(0, 6*electionTimeout), rt.regret)
	if r := w.topics.requests[rt.rnd.IntN(len(w.topics.requests))]; r.topic != 0 && !r.deleting && !r.away && w.loop.now-r.changed > standsMin {
		r.away, r.strayed = true, true
		r.until(&metav1.Command{Command: &metav1.Command_DeleteTopic{DeleteTopic: &metav1.DeleteTopic{TopicId: r.topic, Waits: true}}}, func(once bool) {
			w.fire(laidAside, "topic %d is deleted by mistake", r.topic)
			if once && rt.rnd.IntN(2) == 0 { // before its replicas have stopped
				w.loop.after(rt.between(0, clientDelayMax), r.takeBack)
				return
			}
			regretted := rt.between(standsMin, 6*electionTimeout)
			if !w.faults.faulty { // the order has come late, and what is pending has to end soon
				regretted = standsMin
			}
			w.loop.after(regretted, r.takeBack)
		})
	}
}

// takeBack takes the topic back, under another name now and then.
func (r *topicRequest) takeBack() {
	w, c := r.w, &metav1.UndeleteTopic{TopicId: r.topic}
	if w.returning.rnd.IntN(3) == 0 {
		c.Name = fmt.Sprintf("again-%d-%d", r.topic, w.loop.now)
	}
	r.until(&metav1.Command{Command: &metav1.Command_UndeleteTopic{UndeleteTopic: c}}, func(bool) {
		r.away, r.changed = false, w.loop.now
		w.fire(undeleted, "topic %d is taken back", r.topic)
	})
}

// until sends a command until it is answered, and says whether it was sent once: else a copy of it may be on its way, for less than standsMin.
func (r *topicRequest) until(c *metav1.Command, then func(once bool)) {
	w, done, sent := r.w, false, 0
	var ask func()
	ask = func() {
		if done || w.broken != nil {
			return
		}
		c := proto.CloneOf(c)
		if d, l := c.GetDeleteTopic(), w.leaderOf(raftcore.MetadataGroup); d != nil && l != nil {
			d.TimeMs = l.agreedTime()
		}
		sent++
		w.command(nil, c, func(res actors.ProposeResult) {
			if res.Err != nil || done {
				return
			}
			if v := res.Outcome.Verdict; v != raftcore.Accepted && v != raftcore.Duplicate {
				w.violate("a deleted topic can't be taken back", "topic %d: %v %v", r.topic, v, res.Outcome.Value)
				return
			}
			done = true
			then(sent == 1)
		})
		w.loop.after(w.between(standsMin, electionTimeout), ask)
	}
	ask()
}

// agreedTime is as the node's services have it.
func (n *node) agreedTime() int64 {
	if t := n.core.Time(); t.Agreed {
		return t.Millis
	}
	return 0
}

// keepShortly tells the cluster for how long deleted topics wait, until it has heard.
func (rt *returning) keepShortly() {
	w := rt.w
	if rt.kept || w.broken != nil {
		return
	}
	keep := rt.between(time.Millisecond, 10*electionTimeout).Milliseconds()
	w.command(nil, &metav1.Command{Command: &metav1.Command_AlterCluster{AlterCluster: &metav1.AlterCluster{KeepDeletedMs: &keep}}}, func(res actors.ProposeResult) {
		if res.Err == nil && res.Outcome.Verdict == raftcore.Accepted {
			rt.kept = true
		} else if err, refused := res.Outcome.Value.(error); refused && !errors.Is(res.Err, actors.ErrOutcomeUnknown) {
			w.violate("a setting of the cluster is refused", "%v", err)
		}
	})
	w.loop.after(electionTimeout, rt.keepShortly)
}

// deletion is how a client deletes a topic for good: where it may wait, it is the cluster that does so in the end.
func (r *topicRequest) deletion() *metav1.Command {
	d := &metav1.DeleteTopic{TopicId: r.topic, Waits: r.w.returning.expires}
	if l := r.w.leaderOf(raftcore.MetadataGroup); l != nil && d.GetWaits() {
		d.TimeMs = l.agreedTime()
	}
	return &metav1.Command{Command: &metav1.Command_DeleteTopic{DeleteTopic: d}}
}

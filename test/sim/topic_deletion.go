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

// These constants control topic deletion. The PerMille constants are the chances, out of 1,000,
// that a topic is deleted and that it is then created again.
//
// commandInFlightTimeMax is the longest time that a metadata command stays in flight. The simulator
// waits at least that long between creating and deleting a topic, so that a delayed CreateTopic
// retry cannot recreate the topic.
const (
	topicDeletionPerMille  = 500
	commandInFlightTimeMax = 200 * time.Millisecond
	topicRecreatePerMille  = 500
)

// scheduleTopicDeletion creates, fills and deletes an extra topic during the fault phase, in half
// of the simulations. With tiered topics it always does so, and keeps the topic long enough for uploads.
func (ta *topicAdmin) scheduleTopicDeletion() {
	sim := ta.sim
	phase := sim.config.faultPhaseDuration
	createdBy, lifeMin, lifeMax := phase/2, commandInFlightTimeMax, phase/2
	if sim.tiering != nil {
		createdBy, lifeMin, lifeMax = phase/8, phase/2, phase*7/8
	} else if !sim.randomBoolPerMille(topicDeletionPerMille) {
		return
	}

	sim.eventLoop.scheduleAfter(sim.randomDuration(0, createdBy), func() {
		var r *trackedTopic
		r = ta.createNamedTopic("passing", 1+sim.rnd.IntN(2), 3, func() {
			for i := range r.partitions {
				sim.workload.startProducer(r.partitions[i])
			}
			sim.eventLoop.scheduleAfter(sim.randomDuration(lifeMin, lifeMax), r.delete)
		})
	})
}

// delete stops the topic's producers and requests its deletion, retrying until it is acknowledged.
func (r *trackedTopic) delete() {
	if r.sim.violation != nil {
		return
	}

	if r.softDeleted {
		// A temporary deletion is in progress. Wait until the topic is undeleted, and then delete
		// it permanently.
		r.sim.eventLoop.scheduleAfter(electionTimeout, r.delete)
		return
	}

	r.deletionRequested = true
	for _, l := range r.partitions {
		l.deletionRequested = true
	}

	for _, p := range r.sim.workload.producers {
		if p.partition.deletionRequested {
			p.stopped = true
			p.unackedBatches = nil
		}
	}

	r.sim.logf("topic %d is to be deleted", r.topicID)
	r.sendDelete()
}

func (r *trackedTopic) sendDelete() {
	if r.deleted {
		return
	}

	sim := r.sim
	sim.proposeMetadata(nil, r.deleteCommand(), func(res actors.ProposeResult) {
		if res.Err != nil || r.deleted {
			return
		}

		switch res.Outcome.Verdict {
		case raftcore.Accepted, raftcore.Duplicate:
			r.deleted = true
			sim.recordFault(topicDeleted, "topic %d is deleted", r.topicID)
			if sim.randomBoolPerMille(topicRecreatePerMille) {
				sim.topicAdmin.createNamedTopic(r.createCommand.GetName(), 1, 3, func() {
					sim.recordFault(topicRecreated, "")
				})
			}
		default:
			sim.failf("a topic can't be deleted", "topic %d: %v", r.topicID, res.Outcome.Verdict)
		}
	})
	sim.eventLoop.scheduleAfter(sim.randomDuration(200*time.Millisecond, electionTimeout), r.sendDelete)
}

// nodeProcessKey identifies one lifetime of a node's process, from its start to its crash.
type nodeProcessKey struct {
	node        uint64
	incarnation int
}

// checkPresenceInMetadata checks that a topic disappears from a node's metadata only if it was
// deleted, and does not reappear unless the node restarts. Topics that were ever undeleted are
// exempt.
func (r *trackedTopic) checkPresenceInMetadata(n *node, visible bool) {
	if r.everSoftDeleted {
		return
	}

	by := nodeProcessKey{n.id, n.incarnation}
	before, known := r.presentInNodeMetadata[by]
	switch {
	case known && !before && visible:
		r.sim.failf("a deleted topic is back", "node %d: topic %d, %s", n.id, r.topicID, r.createCommand.GetName())
	case known && before && !visible && !r.deletionRequested:
		r.sim.failf("a topic is gone", "node %d: topic %d, %s, which was never deleted",
			n.id, r.topicID, r.createCommand.GetName())
	}

	if known || visible {
		r.presentInNodeMetadata[by] = visible
	}
}

// topicUndeleter tests the grace period during which a deleted topic can be restored. It has two
// modes:
//   - By default, it deletes topics that are in use and then undeletes them. Their clients keep
//     retrying, as during a long leader outage, and all other checks still apply.
//   - If letsGracePeriodExpire is set, it shortens the grace period instead. No data of a deleted
//     topic may remain at the end.
type topicUndeleter struct {
	sim                   *simulation
	rnd                   *rand.Rand // nil if disabled
	letsGracePeriodExpire bool
	// gracePeriodShortened is true once the cluster has accepted the command that shortens how long
	// it keeps deleted topics.
	gracePeriodShortened bool
}

// newTopicUndeleter uses the seed to choose how the simulation tests topic deletion. A quarter of
// the seeds undelete deleted topics. Another quarter keep deleted topics until the grace period for
// undeleting them expires.
func newTopicUndeleter(sim *simulation, seed uint64) topicUndeleter {
	rnd := rand.New(rand.NewPCG(seed, 17))
	if kind := rnd.IntN(4); kind < 2 {
		return topicUndeleter{sim: sim, rnd: rnd, letsGracePeriodExpire: kind == 1}
	}
	return topicUndeleter{sim: sim}
}

// enabled reports whether this simulation deletes topics and then undeletes them. Such a simulation
// must not inject a full disk: the node would free space by purging deleted topics, and undeleting
// them would fail.
func (u *topicUndeleter) enabled() bool { return u.rnd != nil && !u.letsGracePeriodExpire }

func (u *topicUndeleter) randomDuration(lo, hi time.Duration) time.Duration {
	return lo + time.Duration(u.rnd.Int64N(int64(hi-lo)))
}

// deleteUndeleteLoop deletes and undeletes a random topic at random intervals during the fault
// phase.
func (u *topicUndeleter) deleteUndeleteLoop() {
	sim := u.sim
	if u.letsGracePeriodExpire {
		u.setShortGracePeriod()
		return
	}
	if !u.enabled() || !sim.faultInjector.enabled {
		return
	}

	sim.eventLoop.scheduleAfter(u.randomDuration(0, 6*electionTimeout), u.deleteUndeleteLoop)
	r := sim.topicAdmin.trackedTopics[u.rnd.IntN(len(sim.topicAdmin.trackedTopics))]
	if r.topicID != 0 && !r.deletionRequested && !r.softDeleted &&
		sim.eventLoop.now-r.undeletedAt > commandInFlightTimeMax {
		r.softDeleted = true
		r.everSoftDeleted = true
		r.proposeWithRetry(&metav1.Command{
			Command: &metav1.Command_DeleteTopic{DeleteTopic: &metav1.DeleteTopic{TopicId: r.topicID, Waits: true}},
		}, func(once bool) {
			sim.recordFault(topicSoftDeleted, "topic %d is deleted by mistake", r.topicID)
			if once && u.rnd.IntN(2) == 0 {
				// Undelete quickly, before the deleted topic's replicas have stopped. This is safe
				// only if the deletion was sent once, because a delayed retry would delete the
				// topic again.
				sim.eventLoop.scheduleAfter(u.randomDuration(0, clientDelayMax), r.undelete)
				return
			}

			delay := u.randomDuration(commandInFlightTimeMax, 6*electionTimeout)
			// After the fault phase, undelete the topic quickly, because all pending requests must
			// then finish within progressTimeout.
			if !sim.faultInjector.enabled {
				delay = commandInFlightTimeMax
			}
			sim.eventLoop.scheduleAfter(delay, r.undelete)
		})
	}
}

// undelete restores the topic, sometimes under a new name.
func (r *trackedTopic) undelete() {
	sim := r.sim
	c := &metav1.UndeleteTopic{TopicId: r.topicID}
	if sim.topicUndeleter.rnd.IntN(3) == 0 {
		c.Name = fmt.Sprintf("again-%d-%d", r.topicID, sim.eventLoop.now)
	}

	r.proposeWithRetry(&metav1.Command{Command: &metav1.Command_UndeleteTopic{UndeleteTopic: c}}, func(bool) {
		r.softDeleted = false
		r.undeletedAt = sim.eventLoop.now
		sim.recordFault(topicUndeleted, "topic %d is undeleted", r.topicID)
	})
}

// proposeWithRetry proposes metadata command c until it is acknowledged, and then calls onAcked.
// The argument sentOnce is false if c was retried. In that case a duplicate of c may still be in
// flight, for up to commandInFlightTimeMax.
func (r *trackedTopic) proposeWithRetry(c *metav1.Command, onAcked func(sentOnce bool)) {
	sim, done, sent := r.sim, false, 0
	var send func()
	send = func() {
		if done || sim.violation != nil {
			return
		}

		c := proto.CloneOf(c)
		if d, l := c.GetDeleteTopic(), sim.leaderOf(raftcore.MetadataGroup); d != nil && l != nil {
			d.TimeMs = l.clusterTimeMillis()
		}

		sent++
		sim.proposeMetadata(nil, c, func(res actors.ProposeResult) {
			if res.Err != nil || done {
				return
			}
			if v := res.Outcome.Verdict; v != raftcore.Accepted && v != raftcore.Duplicate {
				sim.failf("a deleted topic cannot be undeleted", "topic %d: %v %v", r.topicID, v, res.Outcome.Value)
				return
			}

			done = true
			onAcked(sent == 1)
		})
		sim.eventLoop.scheduleAfter(sim.randomDuration(commandInFlightTimeMax, electionTimeout), send)
	}
	send()
}

// clusterTimeMillis returns the Unix time in milliseconds on which a majority of the nodes' clocks
// agree, or 0 if they do not agree.
func (n *node) clusterTimeMillis() int64 {
	if t := n.routerCore.Time(); t.Agreed {
		return t.Millis
	}
	return 0
}

// setShortGracePeriod shortens the time for which the cluster keeps deleted topics. It retries
// until the cluster accepts the change.
func (u *topicUndeleter) setShortGracePeriod() {
	sim := u.sim
	if u.gracePeriodShortened || sim.violation != nil {
		return
	}

	keep := u.randomDuration(time.Millisecond, 10*electionTimeout).Milliseconds()
	sim.proposeMetadata(nil,
		&metav1.Command{
			Command: &metav1.Command_AlterCluster{AlterCluster: &metav1.AlterCluster{KeepDeletedMs: &keep}},
		}, func(res actors.ProposeResult) {
			if res.Err == nil && res.Outcome.Verdict == raftcore.Accepted {
				u.gracePeriodShortened = true
			} else if err, refused := res.Outcome.Value.(error); refused &&
				!errors.Is(res.Err, actors.ErrOutcomeUnknown) {
				sim.failf("a setting of the cluster is refused", "%v", err)
			}
		})
	sim.eventLoop.scheduleAfter(electionTimeout, u.setShortGracePeriod)
}

// deleteCommand returns the metadata command that deletes the topic permanently. The command
// normally removes the data immediately. If letsGracePeriodExpire is set, the data stays until the
// grace period for undeleting the topic has expired.
func (r *trackedTopic) deleteCommand() *metav1.Command {
	d := &metav1.DeleteTopic{TopicId: r.topicID, Waits: r.sim.topicUndeleter.letsGracePeriodExpire}
	if l := r.sim.leaderOf(raftcore.MetadataGroup); l != nil && d.GetWaits() {
		d.TimeMs = l.clusterTimeMillis()
	}
	return &metav1.Command{Command: &metav1.Command_DeleteTopic{DeleteTopic: d}}
}

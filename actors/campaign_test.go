package actors

import (
	"maps"
	"testing"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// A new leader must be elected without any tick, even if the first voter to campaign lacks an entry
// and cannot win. The second voter must then campaign immediately, without its usual delay
// (campaignStaggerTicks).
func TestFailoverElectsLeaderWithoutTicks(t *testing.T) {
	for name, behind := range map[string]raftcore.NodeID{
		"the first has all":        3,
		"the first lacks an entry": 2,
		"none lacks one":           1,
	} {
		t.Run(name, func(t *testing.T) {
			g := newTestRaftGroup(t, LogRetention{})
			g.propose("before")
			g.isolatedNodes[behind] = behind != 1
			g.propose("not everywhere")
			g.isolatedNodes = map[raftcore.NodeID]bool{1: true}
			g.nodes[2].queueForReplica(&NodeExited{Node: 1})
			g.nodes[3].queueForReplica(&NodeExited{Node: 1})
			g.runUntilIdle()

			leader := 5 - behind
			if behind == 1 {
				leader = 2
			}
			if st := g.nodes[leader].status(); st.Role != raftcore.Leader || st.Commit != st.Last {
				t.Errorf("node %d after the leader exited = %+v, want a leader with its whole log committed",
					leader, st)
			}
		})
	}
}

func TestCampaignOrderDiffersByRaftGroup(t *testing.T) {
	first := map[uint64]int{}
	for g := range raftcore.GroupID(120) {
		turns := map[int]bool{}
		for _, self := range []uint64{1, 3, 5, 8} {
			turn, ok := positionInCampaignOrder(g, []uint64{1, 2, 3, 5, 8}, self, 2)
			if !ok || turn < 0 || turn > 3 || turns[turn] {
				t.Fatalf("positionInCampaignOrder(group %d, voter %d) = %d, %v, want a unique position from 0 to 3",
					g, self, turn, ok)
			}

			turns[turn] = true
			if turn == 0 {
				first[self]++
			}
		}
	}

	if !maps.Equal(first, map[uint64]int{1: 30, 3: 30, 5: 30, 8: 30}) {
		t.Errorf("number of groups in which each voter campaigns first = %v, want 30 each", first)
	}

	for _, self := range []uint64{2, 4} {
		if _, ok := positionInCampaignOrder(1, []uint64{1, 2}, self, 2); ok {
			t.Errorf(
				"positionInCampaignOrder(replica %d) returned a position, "+
					"want none for the old leader or a non-voter", self)
		}
	}
}

// A voter that keeps granting pre-votes must defer its own campaign, however long the candidate
// takes.
func TestCampaignDeferredAfterGrantingPreVote(t *testing.T) {
	g := newTestRaftGroup(t, LogRetention{})
	g.propose("one")
	g.isolatedNodes[1] = true
	g.nodes[3].queueForReplica(&NodeExited{Node: 1})
	g.runUntilIdle()

	last := g.nodes[3].status().Last
	term := g.nodes[3].status().Term
	for range 3 * campaignStaggerTicks {
		g.nodes[3].queueForReplica(&InboundMessages{From: 2, Envelopes: []*raftv1.Envelope{{
			GroupId:     uint64(testGroupID),
			Type:        raftv1.MessageType_MESSAGE_TYPE_PRE_VOTE,
			FromReplica: 2,
			ToReplica:   3,
			Term:        term + 1,
			Index:       uint64(last),
			LogTerm:     term,
		}}})
		g.tick(1)
	}

	if st := g.nodes[3].status(); st.Role != raftcore.Follower || st.Leader != 0 {
		t.Errorf("status while granting pre-votes = %+v, want a follower without a leader", st)
	}

	g.tick(2 * campaignStaggerTicks) // long enough for node 2 or node 3 to win an election
	if st := g.nodes[3].status(); st.Leader != 2 && st.Leader != 3 {
		t.Errorf("status after the pre-votes stopped = %+v, want leader 2 or 3", st)
	}
}

// If the first candidate after a full cluster restart lacks an entry, a voter that has the entry
// must become leader instead. That voter must campaign although it has no campaign scheduled and
// receives no ticks yet.
func TestElectionSucceedsIfFirstCandidateLags(t *testing.T) {
	for _, c := range []struct {
		away raftcore.NodeID // node that stays down, or 0
		asks int             // how many more times node 2 campaigns after its first attempt
	}{{0, 0}, {1, campaignStaggerTicks}} {
		g := newTestRaftGroup(t, LogRetention{})
		g.propose("before")
		g.isolatedNodes[2] = true
		g.propose("not on node 2")
		g.isolatedNodes = map[raftcore.NodeID]bool{c.away: true}
		for _, id := range []raftcore.NodeID{1, 2, 3} {
			g.nodes[id].crash()
		}

		g.nodes[2].queueForReplica(&StartCampaign{})
		g.runUntilIdle()
		for range c.asks {
			g.nodes[2].ticks.addTick()
			g.nodes[2].queueForReplica(ticksPending{})
			g.runUntilIdle()
		}

		if st := g.nodes[3].status(); st.Leader != 3 && (st.Leader != 1 || c.away == 1) {
			t.Errorf("status after a restart with node %d down (0: none) = %+v, want a running node 1 or 3 as leader",
				c.away, st)
		}
	}
}

// A follower that processes its ticks late must not time out sooner. Raft counts at most one tick
// per event loop iteration, so five ticks in one iteration must count as one.
func TestLateTicksStretchElectionTimeout(t *testing.T) {
	r := newFollowerFixture(t, nil)
	for iteration := 1; iteration <= 2*ElectionTicksDefault; iteration++ {
		for range 5 {
			r.ticks.addTick()
		}

		r.queueForReplica(ticksPending{})
		if countMessagesOfType(r.runUntilIdle(), preVoteMsgType) == 0 {
			continue
		}
		if iteration < ElectionTicksDefault {
			t.Errorf("campaigned after %d loop iterations, want at least %d", iteration, ElectionTicksDefault)
		}
		return
	}
	t.Errorf("the follower did not campaign within %d loop iterations", 2*ElectionTicksDefault)
}

func TestOverloadSlowsElectionTimeout(t *testing.T) {
	backlog := new(Backlog)
	r := newFollowerFixture(t, backlog)
	backlog.recordLateReplicas(lateReplicasForOverload)
	for tick := 1; tick <= 2*overloadTickSlowdown*ElectionTicksDefault; tick++ {
		r.ticks.addTick()
		r.queueForReplica(ticksPending{})
		if countMessagesOfType(r.runUntilIdle(), preVoteMsgType) == 0 {
			continue
		}
		if want := 3 * ElectionTicksDefault; tick < want {
			t.Errorf("campaigned after %d ticks, want at least %d", tick, want)
		}
		return
	}
	t.Errorf("the overloaded follower did not campaign within %d ticks", 2*overloadTickSlowdown*ElectionTicksDefault)
}

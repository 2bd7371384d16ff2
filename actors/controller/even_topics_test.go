package controller

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/internal/topicsetting"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/test/testkit"
)

const testMinute = 100 // ticks

// newClusterAt returns a new cluster of the given version with running coordinators. Each character of
// racks is a node's rack, or a hyphen for none.
func newClusterAt(t testing.TB, v raftcore.Version, racks string) (r *testCluster, coordinators []raftcore.GroupID) {
	r = newTestCluster(t, 0, splitRacks(racks)...)
	r.raiseVersion(v)
	r.applyMetadataCommand(&metav1.Command{Command: &metav1.Command_CreateCoordinators{
		CreateCoordinators: &metav1.CreateCoordinators{Groups: metadata.CoordinatorCountDefault}}})
	coordinators = r.startRaftGroups(r.metadataStateMachine.State().Coordinators())
	r.tick(3 * testElectionTicks) // records the metadata voters
	return r, coordinators
}

func splitRacks(text string) (racks []string) {
	for rack := range strings.SplitSeq(text, "") {
		racks = append(racks, strings.Trim(rack, "-"))
	}
	return racks
}

func (r *testCluster) raiseVersion(v raftcore.Version) {
	r.clusterVersion = v
	r.applyMetadataCommand(metadata.NewRaiseVersionCommand(v, "cluster"))
}

func (r *testCluster) topicOf(groups []raftcore.GroupID) *metav1.Topic {
	t, _, _ := r.metadataStateMachine.State().Partition(groups[0])
	return t
}

func (r *testCluster) mustApply(c *metav1.Command) {
	r.t.Helper()
	if out := r.applyMetadataCommand(c); out.Verdict != raftcore.Accepted {
		r.t.Fatalf("Apply(%v) = %v, want Accepted", c, out)
	}
}

func (r *testCluster) setPreference(groups []raftcore.GroupID, value string) {
	r.mustApply(&metav1.Command{Command: &metav1.Command_AlterTopic{AlterTopic: &metav1.AlterTopic{
		TopicId:  r.topicOf(groups).GetTopicId(),
		Settings: []*metav1.TopicSetting{{Name: topicsetting.LeadersPreference, Value: &value}},
	}}})
}

func (r *testCluster) deleteTopic(groups []raftcore.GroupID) {
	r.mustApply(&metav1.Command{Command: &metav1.Command_DeleteTopic{
		DeleteTopic: &metav1.DeleteTopic{TopicId: r.topicOf(groups).GetTopicId()}}})
	for _, g := range groups {
		delete(r.groups, g)
	}
}

// tickUntilIdle reports whether the controller ends up doing nothing for longer than all of its waits.
func (r *testCluster) tickUntilIdle() bool {
	for idleMinutes, minutes := 0, 0; idleMinutes < 3*imbalanceWaitMinutes+1; minutes++ {
		before := len(r.controllerActionLog)
		r.tick(testMinute)
		r.confirmReplicaDeletions()

		idleMinutes++
		if len(r.controllerActionLog) > before {
			idleMinutes = 0
		}
		if minutes == 120 {
			return false
		}
	}
	return true
}

func (r *testCluster) mustBecomeIdle() {
	r.t.Helper()
	if !r.tickUntilIdle() {
		r.t.Fatalf("the controller is still busy after two hours: %v",
			r.controllerActionLog[len(r.controllerActionLog)-10:])
	}
}

// countByNode returns the replicas and the leaders of the Raft groups on each node.
func (r *testCluster) countByNode(groups []raftcore.GroupID) (replicas, leaders []int) {
	nodes := len(r.metadataStateMachine.State().Nodes())
	replicas, leaders = make([]int, nodes), make([]int, nodes)
	for _, id := range groups {
		leaders[r.groups[id].leader-1]++
		for _, m := range r.groups[id].members {
			replicas[m.Node-1]++
		}
	}
	return replicas, leaders
}

func isEven(counts []int) bool { return slices.Max(counts)-slices.Min(counts) <= 1 }

func (r *testCluster) wantEven(groups []raftcore.GroupID) {
	r.t.Helper()
	if replicas, leaders := r.countByNode(groups); !isEven(replicas) || !isEven(leaders) {
		r.t.Errorf("topic %s has the replicas %v and the leaders %v, want both even", r.topicOf(groups).GetName(),
			replicas, leaders)
	}
}

func TestGrowthSpreadsEveryTopic(t *testing.T) {
	for _, racks := range []string{"---", "abc"} {
		r, coordinators := newClusterAt(t, raftcore.LatestSupportedVersion, racks)
		topics := [][]raftcore.GroupID{coordinators}
		for i := range 10 {
			topics = append(topics, r.createTopic(fmt.Sprint("t", i), 12, 3))
		}

		r.joinNodes(splitRacks(racks)...)
		topics = append(topics, r.createTopic("new", 24, 3))
		r.wantEven(topics[len(topics)-1])

		r.mustBecomeIdle()
		for _, groups := range topics {
			r.wantEven(groups)
		}

		// Half of the old replicas must move. One more command sets the metadata voters, and one changes them.
		if got, want := r.countLoggedActions("target"), (120+len(coordinators))*3/2+2; got > want {
			t.Errorf("racks %s: growth took %d moves, want at most %d", racks, got, want)
		}
	}
}

// The topics of an earlier release are uneven, although the totals are even.
func TestUpgradeOnlySuggestsTopicMoves(t *testing.T) {
	r, _ := newClusterAt(t, raftcore.Version10, "---")
	old := r.createTopic("old", 8, 3)
	r.joinNodes("", "", "")
	young := r.createTopic("young", 24, 3)
	r.tick(3 * testElectionTicks)

	r.raiseVersion(raftcore.LatestSupportedVersion)
	r.mustBecomeIdle()
	status := r.healthFindings.Rebalancing.Load()
	if status.CompletedMoves > 0 || len(status.Planned) > 0 || len(status.Suggested) == 0 {
		t.Fatalf("after the upgrade, the status is %+v, want only suggested moves", status)
	}

	r.mustApply(&metav1.Command{Command: &metav1.Command_SetRebalancing{
		SetRebalancing: &metav1.SetRebalancing{Enabled: true, SpreadTopics: true}}})
	r.mustBecomeIdle()
	r.wantEven(old)
	r.wantEven(young)
}

// The scratch topics that one node leads outlive the others, which is the worst case for the totals.
func TestScratchTopicsMoveNothingBusy(t *testing.T) {
	testkit.Integration(t)
	for _, racks := range []string{"---", "-----", "abcabc"} {
		t.Run(racks, func(t *testing.T) { testScratchTopics(t, racks) })
	}
}

func testScratchTopics(t *testing.T, racks string) {
	r, lasting := newClusterAt(t, raftcore.LatestSupportedVersion, racks)
	for i, partitions := range []uint32{6, 4, 1, 1, 1, 1, 1} {
		for _, g := range r.createTopic(fmt.Sprint("busy", i), partitions, 3) {
			r.groups[g].isBusy = true
			lasting = append(lasting, g)
		}
	}
	r.mustBecomeIdle()
	r.controllerActionLog = nil

	for round, minutes := range []int{1, 1, 1, 1, 1, 1, 1, 1, 10, 10} {
		var scratch [][]raftcore.GroupID
		for i := range 100 {
			scratch = append(scratch, r.createTopic(fmt.Sprint("scratch", round, "-", i), 1, 3))
			r.groups[scratch[i][0]].isBusy = minutes == 1
		}

		for _, keptOnNode := range []raftcore.NodeID{1, 0} {
			for range minutes {
				r.tick(testMinute)
				r.confirmReplicaDeletions()
			}
			scratch = slices.DeleteFunc(scratch, func(groups []raftcore.GroupID) bool {
				isKept := r.groups[groups[0]].leader == keptOnNode
				if !isKept {
					r.deleteTopic(groups)
				}
				return !isKept
			})
		}

		if got := len(r.controllerActionLog); (got > 0) != (minutes > 1) {
			t.Fatalf("%d actions after topics that lived %d minutes, want some only for a lasting imbalance",
				got, minutes)
		}
	}

	for _, g := range lasting {
		if r.countLoggedActions(fmt.Sprintf("transfer %d ", g))+r.countLoggedActions(fmt.Sprintf("target %d ", g)) > 0 {
			t.Errorf("Raft group %d has moved, want coordinators and busy partitions to stay", g)
		}
	}
}

// failOver moves the leaders of a node as elections would.
func (r *testCluster) failOver(from raftcore.NodeID) {
	for _, g := range r.groups { // order does not matter
		for _, m := range g.members {
			if g.leader == from && m.Node != from && r.ticksSinceLastMessage[m.Node] == 0 {
				g.leader, g.term = m.Node, g.term+1
			}
		}
	}
}

func TestRestartedNodeGetsShareWithoutWait(t *testing.T) {
	r, coordinators := newClusterAt(t, raftcore.LatestSupportedVersion, "---")
	large := r.createTopic("large", 12, 3)
	var busy, idle []raftcore.GroupID
	for i := range 6 {
		busy = append(busy, r.createTopic(fmt.Sprint("busy", i), 1, 3)...)
		r.groups[busy[i]].isBusy = true
	}
	for i := range 30 {
		idle = append(idle, r.createTopic(fmt.Sprint("idle", i), 1, 3)...)
	}
	r.mustBecomeIdle()

	r.ticksSinceLastMessage[3] = 20
	r.failOver(3)
	r.controllerActionLog = nil
	r.tick(2 * testMinute)
	if r.countLoggedActions("transfer") > 0 {
		t.Errorf("actions during a short outage = %v, want no transfer", r.controllerActionLog)
	}

	delete(r.ticksSinceLastMessage, 3)
	r.tick(testMinute / 2)
	for _, groups := range [][]raftcore.GroupID{coordinators, large, busy, idle} {
		r.wantEven(groups)
	}
}

func TestPreferenceGetsReplicaAndLeader(t *testing.T) {
	r, _ := newClusterAt(t, raftcore.LatestSupportedVersion, "abcdd")
	groups := r.createTopic("t", 12, 3)
	wantLeaders := func(when string, want ...int) {
		t.Helper()
		r.mustBecomeIdle()
		if _, got := r.countByNode(groups); !slices.Equal(got, want) {
			t.Fatalf("%s, the leaders are %v, want %v", when, got, want)
		}
	}

	r.setPreference(groups, "ordered_racks:b,d")
	wantLeaders("with a preference for rack b", 0, 12, 0, 0, 0)
	r.setPreference(groups, "ordered_racks:d,b")
	wantLeaders("with a preference for rack d", 0, 0, 0, 6, 6)
}

func TestNewTopicsStartWithEvenLeaders(t *testing.T) {
	for _, racks := range []string{"----", "-----", "-------", "abcabc", "aabcd"} {
		r, _ := newClusterAt(t, raftcore.LatestSupportedVersion, racks)
		for partitions := range uint32(30) {
			groups := r.createTopic(fmt.Sprint("t", partitions), 1+partitions, 1+partitions%3)
			replicas, leaders := r.countByNode(groups)
			if !isEven(leaders) || racks[0] == '-' && !isEven(replicas) {
				t.Errorf("racks %s: a new topic has the replicas %v and the leaders %v", racks, replicas, leaders)
			}
		}

		r.mustApply(metadata.NewSetDemotionCommand(2, metav1.Demotion_DEMOTION_SLOW, true))
		if _, leaders := r.countByNode(r.createTopic("late", 12, 3)); leaders[1] > 0 {
			t.Errorf("racks %s: a new topic has the leaders %v, want none on the demoted node 2", racks, leaders)
		}
	}
}

package raftcore

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"
	"go.etcd.io/raft/v3/raftpb"
	"pgregory.net/rapid"
)

// TestNextMembershipStep runs the scripts in testdata/steer. Each command computes one step:
//
//	next leader=ID voters=(...) [learners=(...)] [outgoing=(...)] commit=I
//	    [behind=(ID:I,...)] [silent=(ID,...)] [followed=T] [handovers=N]
//	    target=T want=(ID,...) [want-learners=(...)]
//
// The arguments target, want and want-learners give the desired membership. followed is
// LeaderView.MembershipTargetID, and handovers is the number of leadership transfers
// attempted so far. Members are caught up and active unless listed in behind (with their match
// index) or silent. Replica i is on node i.
func TestNextMembershipStep(t *testing.T) {
	datadriven.Walk(t, "testdata/steer", func(t *testing.T, path string) {
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			s, target := parseLeaderView(t, d)
			return describeStep(t, s.NextMembershipStep(target)) + "\n"
		})
	})
}

func parseLeaderView(t *testing.T, d *datadriven.TestData) (*LeaderView, TargetMembership) {
	var leader, commit, followed, targetID uint64
	s := &LeaderView{ConfState: &raftpb.ConfState{}}
	d.ScanArgs(t, "leader", &leader)
	d.ScanArgs(t, "commit", &commit)
	d.MaybeScanArgs(t, "followed", &followed)
	d.MaybeScanArgs(t, "handovers", &s.LeaderTransferAttempts)
	d.MaybeScanArgs(t, "target", &targetID)
	s.SelfID = ReplicaID(leader)
	s.CommitIndex = Index(commit)
	s.MembershipTargetID = followed
	s.ConfState.Voters = idListArg(t, d, "voters")
	s.ConfState.Learners = idListArg(t, d, "learners")
	s.ConfState.VotersOutgoing = idListArg(t, d, "outgoing")

	behind := map[uint64]uint64{}
	for _, pair := range argValues(d, "behind") {
		var id, match uint64
		if _, err := fmt.Sscanf(pair, "%d:%d", &id, &match); err != nil {
			t.Fatal(err)
		}
		behind[id] = match
	}

	silent := idListArg(t, d, "silent")
	all := slices.Concat(s.ConfState.Voters, s.ConfState.Learners, s.ConfState.VotersOutgoing)
	slices.Sort(all)
	for _, id := range slices.Compact(all) {
		match, late := behind[id]
		if !late {
			match = commit
		}
		s.Progress = append(s.Progress, Progress{
			Replica: ReplicaID(id), Node: NodeID(id), Match: Index(match), Active: !slices.Contains(silent, id),
			Voter: !slices.Contains(s.ConfState.Learners, id), InSync: match > 0 && !slices.Contains(silent, id),
		})
	}

	return s, TargetMembership{
		ID:       targetID,
		Voters:   membersWithIDs(idListArg(t, d, "want")),
		Learners: membersWithIDs(idListArg(t, d, "want-learners")),
	}
}

func membersWithIDs(ids []uint64) map[ReplicaID]NodeID {
	members := map[ReplicaID]NodeID{}
	for _, id := range ids {
		members[ReplicaID(id)] = NodeID(id)
	}
	return members
}

func argValues(d *datadriven.TestData, key string) []string {
	for _, arg := range d.CmdArgs {
		if arg.Key == key {
			return arg.Vals
		}
	}
	return nil
}

func idListArg(t *testing.T, d *datadriven.TestData, key string) (ids []uint64) {
	for _, v := range argValues(d, key) {
		var id uint64
		if _, err := fmt.Sscan(v, &id); err != nil {
			t.Fatal(err)
		}
		ids = append(ids, id)
	}
	return ids
}

func describeStep(t rapid.TB, s MembershipStep) string {
	switch {
	case s.TransferLeaderTo != 0:
		return fmt.Sprintf("hand over to %d", s.TransferLeaderTo)
	case s.Change != nil:
		return describeChange(t, s.Change)
	case s.WaitReason == WaitForLearnerCatchUp:
		return fmt.Sprintf("wait for a learner to catch up: %d", s.LaggingLearner)
	case s.WaitReason != WaitNone:
		return "wait for " + s.WaitReason.String()
	default:
		return "nothing to do"
	}
}

func describeChange(t rapid.TB, c *raftpb.ConfChangeV2) string {
	if c.LeaveJoint() {
		return "leave the joint configuration"
	}

	added, target, err := decodeConfChangeContext(c.GetContext())
	if err != nil {
		t.Fatal(err)
	}

	words := []string{"change"}
	if _, joint := c.EnterJoint(); joint {
		words[0] = "joint change"
	}

	for _, one := range c.GetChanges() {
		what := map[raftpb.ConfChangeType]string{
			raftpb.ConfChangeAddNode: "voter", raftpb.ConfChangeAddLearnerNode: "learner",
			raftpb.ConfChangeRemoveNode: "without", raftpb.ConfChangeUpdateNode: "same",
		}[one.GetType()]
		words = append(words, fmt.Sprintf("%s %d", what, one.GetNodeId()))
	}

	for _, r := range slices.Sorted(maps.Keys(added)) {
		words = append(words, fmt.Sprintf("(%d is on node %d)", r, added[r]))
	}
	return strings.Join(words, " ") + fmt.Sprintf(" for target %d", target)
}

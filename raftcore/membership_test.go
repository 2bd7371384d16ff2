package raftcore

import (
	"errors"
	"fmt"
	"maps"
	"testing"

	"go.etcd.io/raft/v3/confchange"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
	"google.golang.org/protobuf/proto"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
)

func newConfChangeEntry(t testing.TB, change *raftpb.ConfChangeV2) *raftpb.Entry {
	data, err := proto.Marshal(change)
	if err != nil {
		t.Fatal(err)
	}
	return &raftpb.Entry{Type: raftpb.EntryConfChangeV2.Enum(), Index: new(uint64(3)), Term: new(uint64(2)), Data: data}
}

func parseConfChange(t testing.TB, text string, context map[ReplicaID]NodeID) *raftpb.ConfChangeV2 {
	all, err := raftpb.ConfChangesFromString(text)
	if err != nil {
		t.Fatal(err)
	}

	data, err := EncodeMembership(context)
	if err != nil {
		t.Fatal(err)
	}
	return &raftpb.ConfChangeV2{Changes: all, Context: data}
}

func TestApplyConfChangeMapsReplicasToNodes(t *testing.T) {
	c := newNetworkWithLeader(t, 3, 1).core(1)
	for _, step := range []struct {
		change  *raftpb.ConfChangeV2
		conf    string
		members string
	}{
		{parseConfChange(t, "l4", map[ReplicaID]NodeID{4: 40}), "[1 2 3] learners [4] outgoing []",
			"map[1:1 2:2 3:3 4:40]"},
		{func() *raftpb.ConfChangeV2 {
			joint := parseConfChange(t, "v4 r3", nil)
			joint.Transition = raftpb.ConfChangeTransitionJointExplicit.Enum()
			return joint
		}(), "[1 2 4] learners [] outgoing [1 2 3]", "map[1:1 2:2 3:3 4:40]"},
		{&raftpb.ConfChangeV2{}, "[1 2 4] learners [] outgoing []", "map[1:1 2:2 4:40]"},
	} {
		conf, members, err := c.ApplyConfChange(newConfChangeEntry(t, step.change))
		if err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprintf("%v learners %v outgoing %v",
			conf.Voters, conf.Learners, conf.VotersOutgoing); got != step.conf {
			t.Errorf("ApplyConfChange() voters = %s, want %s", got, step.conf)
		}
		if got := fmt.Sprint(members); got != step.members {
			t.Errorf("ApplyConfChange() members = %s, want %s", got, step.members)
		}
	}

	response := newTestMessage(raftpb.MsgAppResp, func(m *raftpb.Message) { m.From = new(uint64(3)) })
	if err := c.Step(3, response); !errors.Is(err, rejectionErrorFor(ReasonSenderNotMember)) {
		t.Errorf("Step(MsgAppResp from a removed replica) = %v, want ReasonSenderNotMember", err)
	}
}

func TestApplyConfChangeRejectsInvalidChange(t *testing.T) {
	joint := parseConfChange(t, "v4 v5", map[ReplicaID]NodeID{4: 4, 5: 5})
	joint.Transition = raftpb.ConfChangeTransitionJointExplicit.Enum()
	spoilt := parseConfChange(t, "v4", nil)
	spoilt.Context = []byte{0xff}

	for name, e := range map[string]*raftpb.Entry{
		"a new replica on no node":  newConfChangeEntry(t, parseConfChange(t, "v4", nil)),
		"a replica on node 0":       newConfChangeEntry(t, parseConfChange(t, "v4", map[ReplicaID]NodeID{4: 0})),
		"leaving what is not joint": newConfChangeEntry(t, &raftpb.ConfChangeV2{}),
		"removing everybody": newConfChangeEntry(t, func() *raftpb.ConfChangeV2 {
			c := parseConfChange(t, "r1 r2 r3", nil)
			return c
		}()),
		"replica 0":                     newConfChangeEntry(t, parseConfChange(t, "v0", nil)),
		"a context that is none":        newConfChangeEntry(t, spoilt),
		"content that is no change":     {Type: raftpb.EntryConfChangeV2.Enum(), Data: []byte{0xff}},
		"old content that is no change": {Type: raftpb.EntryConfChange.Enum(), Data: []byte{0xff}},
		"an entry with records":         {Data: []byte("x")},
	} {
		c := newNetworkWithLeader(t, 3, 1).core(1)
		before := proto.CloneOf(c.ConfState())
		conf, members, err := c.ApplyConfChange(e)
		if !errors.Is(err, ErrInvalidConfChange) {
			t.Errorf("%s: ApplyConfChange() = %v, want ErrInvalidConfChange", name, err)
		}
		if before.Equivalent(conf) != nil || !maps.Equal(members, c.members) || len(members) != 3 {
			t.Errorf("%s: ApplyConfChange() = %v, %v, want the 3 members unchanged", name, conf, members)
		}
	}

	c := newNetworkWithLeader(t, 3, 1).core(1)
	if _, _, err := c.ApplyConfChange(newConfChangeEntry(t, joint)); err != nil {
		t.Fatal(err)
	}

	_, _, err := c.ApplyConfChange(newConfChangeEntry(t, parseConfChange(t, "r3", nil)))
	if !errors.Is(err, ErrInvalidConfChange) {
		t.Errorf("ApplyConfChange(remove 3) in a joint configuration = %v, want ErrInvalidConfChange", err)
	}
}

func idsUpTo(n uint64) (ids []uint64) {
	for id := uint64(1); id <= n; id++ {
		ids = append(ids, id)
	}
	return ids
}

// A snapshot with 1000 members must pass validation. The metadata Raft group has that many members
// in a cluster of 1000 nodes, because every node is a member.
func TestSnapshotAllowsThousandMembers(t *testing.T) {
	c := newNetworkWithLeader(t, 3, 1).core(2)
	_, err := c.FromInstallSnapshot(1, &raftv1.InstallSnapshotRequest{
		Header:            &raftv1.Header{FromReplica: 1, ToReplica: 2},
		Term:              2,
		LeaderId:          1,
		LastIncludedIndex: 100,
		LastIncludedTerm:  2,
		ConfState:         &raftv1.ConfState{Voters: idsUpTo(5), Learners: idsUpTo(1000)[5:]},
	})
	if err != nil {
		t.Error(err)
	}
}

// isConfStateValid uses a faster variant of etcd/raft's confchange.Restore. The two must agree on
// every membership that can be built from replicas 1 and 2, including invalid memberships.
func TestConfStateValidationMatchesEtcdRaft(t *testing.T) {
	sets := [][]uint64{nil, {1}, {2}, {1, 2}, {1, 1}}
	valid := 0
	for i := range 2 * 5 * 5 * 5 * 5 {
		conf := &raftpb.ConfState{
			Voters:         sets[i%5],
			Learners:       sets[i/5%5],
			VotersOutgoing: sets[i/25%5],
			LearnersNext:   sets[i/125%5],
			AutoLeave:      new(i >= 625),
		}

		restored := tracker.MakeProgressTracker(1, 0)
		var err error
		restored.Config, restored.Progress, err = confchange.Restore(
			confchange.Changer{Tracker: restored, LastIndex: 1}, conf)

		want := err == nil && len(conf.Voters) > 0 && conf.Equivalent(restored.ConfState()) == nil
		if got := isConfStateValid(conf); got != want {
			t.Errorf("isConfStateValid(%v) = %v, want %v", conf, got, want)
		}
		if want {
			valid++
		}
	}

	if valid == 0 {
		t.Error("no generated ConfState is valid, want at least one")
	}
}

func TestRemovedLeaderStepsDown(t *testing.T) {
	c := newNetworkWithLeader(t, 3, 1).core(1)
	e := &raftpb.Entry{Type: raftpb.EntryConfChange.Enum()}
	var err error
	e.Data, err = proto.Marshal(&raftpb.ConfChange{Type: raftpb.ConfChangeRemoveNode.Enum(), NodeId: new(uint64(1))})
	if err != nil {
		t.Fatal(err)
	}
	if _, members, err := c.ApplyConfChange(e); err != nil || len(members) != 2 {
		t.Fatalf("ApplyConfChange(remove the leader) = %v, %v, want 2 members", members, err)
	}
	if st := c.Status(); st.Role != Follower {
		t.Errorf("role of the removed leader = %s, want follower", st.Role)
	}

	own := newTestMessage(raftpb.MsgAppResp, func(m *raftpb.Message) { m.From = new(uint64(1)) })
	if err := c.StepLocal(own); err != nil {
		t.Errorf("StepLocal(own MsgAppResp) on the removed leader = %v, want nil", err)
	}
}

func TestMembershipRoundTrip(t *testing.T) {
	want := map[ReplicaID]NodeID{3: 30, 1: 10, 2: 20}
	data, err := EncodeMembership(want)
	if err != nil {
		t.Fatal(err)
	}

	again, err := EncodeMembership(maps.Clone(want))
	if err != nil || string(again) != string(data) {
		t.Errorf("second EncodeMembership() = %x, %v, want the same bytes %x", again, err, data)
	}
	if got, err := DecodeMembership(data); err != nil || !maps.Equal(got, want) {
		t.Errorf("DecodeMembership() = %v, %v, want %v", got, err, want)
	}
}

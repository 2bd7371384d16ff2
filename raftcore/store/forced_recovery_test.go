package store

import (
	"maps"
	"slices"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
	"pgregory.net/rapid"

	"github.com/multiraftd/multiraftd/raftcore"
)

func TestForceSoleVoterKeepsLog(t *testing.T) {
	forEachKV(t, func(t *testing.T, open func(rapid.TB) *crashableKV) {
		kv := open(t)
		bootstrapGroup(t, kv)
		l := openLog(t, kv, 0)
		ents := newEntries(2, 3, 4, 40)
		ents[2].Type, ents[2].Data = raftpb.EntryConfChangeV2.Enum(), []byte("whoever comes")

		hard := newStorageAppendMsg(ents...)
		hard.Term = new(uint64(5))
		hard.Vote = new(uint64(1))
		hard.Commit = new(uint64(2))
		commitAppend(t, kv, l, hard, true)
		commitAppliedState(t, kv, l, func(s *State) {
			s.AppliedIndex = 2
			s.AppliedTerm = 3
			s.LastAssignmentID = 9
		})

		if err := l.ForceSoleVoter(new(Batch), 12, 5, nil); err == nil {
			t.Fatal("ForceSoleVoter() with a used term succeeded, want an error")
		}

		b := new(Batch)
		must(t, l.ForceSoleVoter(b, 12, 1000, []byte("one more")))
		must(t, kv.Commit(b, true))
		kv = kv.crash(t)

		l = openLog(t, kv, 0)
		hs, cs, err := l.InitialState()
		must(t, err)
		if hs.GetTerm() != 1000 || hs.GetVote() != 0 || hs.GetCommit() != 6 ||
			!slices.Equal(cs.GetVoters(), []uint64{2}) {
			t.Errorf("InitialState() after ForceSoleVoter() = %v, %v, want term 1000, no vote, commit 6 and voters [2]",
				hs, cs)
		}

		s := l.AppliedState()
		if s.AppliedIndex != 2 || s.LastAssignmentID != 0 ||
			!maps.Equal(s.Members, map[raftcore.ReplicaID]raftcore.NodeID{2: 12}) {
			t.Errorf("AppliedState() after ForceSoleVoter() = %+v, want index 2, "+
				"assignment ID 0 and only replica 2 on node 12", s)
		}

		got, err := l.Entries(2, 7, 1<<20)
		must(t, err)
		for i, want := range []string{
			string(ents[0].GetData()), string(ents[1].GetData()), "", string(ents[3].GetData()), "one more",
		} {
			if e := got[i]; e.GetType() != raftpb.EntryNormal || string(e.GetData()) != want {
				t.Errorf("entry %d after ForceSoleVoter() = %v, want a normal entry with data %q",
					e.GetIndex(), e, want)
			}
		}

		if got[4].GetTerm() != 1000 || got[3].GetTerm() != 3 {
			t.Errorf("the last two entries have terms %d and %d, want 3 and 1000", got[3].GetTerm(), got[4].GetTerm())
		}
		must(t, kv.Close())
	})
}

func TestForceSoleVoterRejectsEmptyReplica(t *testing.T) {
	kv := NewMem()
	b := new(Batch)
	PutJoiningReplica(b, testGroup, 2)
	must(t, kv.Commit(b, true))
	if err := openLog(t, kv, 0).ForceSoleVoter(new(Batch), 12, 1000, nil); err == nil {
		t.Error("ForceSoleVoter() on an empty log succeeded, want an error")
	}
}

func TestResetToJoiningKeepsOnlyReplicaID(t *testing.T) {
	kv := NewMem()
	bootstrapGroup(t, kv)
	l := openLog(t, kv, 0)
	commitAppend(t, kv, l, newStorageAppendMsg(newEntries(2, 3, 4, 40)...), true)

	b := new(Batch)
	ResetReplicaToJoining(b, testGroup, 2)
	must(t, kv.Commit(b, true))
	l = openLog(t, kv, 0)

	last, _ := l.LastIndex()
	if last != 0 || l.Replica() != 2 || l.AppliedState().AppliedIndex != 0 ||
		len(l.AppliedState().ConfState.GetVoters()) != 0 {
		t.Errorf("after ResetReplicaToJoining(): replica %d, last index %d, state %+v, "+
			"want replica 2 with an empty log and state", l.Replica(), last, l.AppliedState())
	}
}

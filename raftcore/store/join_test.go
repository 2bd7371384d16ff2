package store

import (
	"errors"
	"testing"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"pgregory.net/rapid"

	"github.com/multiraftd/multiraftd/raftcore"
)

func TestJoiningReplicaDoesNotCampaign(t *testing.T) {
	forEachKV(t, func(t *testing.T, open func(rapid.TB) *crashableKV) {
		kv := open(t)
		b := new(Batch)
		PutJoiningReplica(b, testGroup, 9)
		must(t, kv.Commit(b, true))

		l := openLog(t, kv, 0)
		first, _ := l.FirstIndex()
		last, _ := l.LastIndex()
		hard, conf, err := l.InitialState()
		must(t, err)

		if first != 1 || last != 0 || l.Replica() != 9 || hard.GetTerm() != 0 || hard.GetCommit() != 0 ||
			len(conf.GetVoters())+len(conf.GetLearners()) != 0 {
			t.Fatalf("the joining replica has entries [%d, %d], ID %d, HardState %v, ConfState %v, want [1, 0], "+
				"ID 9 and empty states", first, last, l.Replica(), hard, conf)
		}

		if _, err := l.Snapshot(); !errors.Is(err, raft.ErrSnapshotTemporarilyUnavailable) {
			t.Fatalf("Snapshot of an empty log: got %v, want ErrSnapshotTemporarilyUnavailable", err)
		}

		core := newRaftCore(t, l)
		for range 50 {
			core.Tick()
		}

		if st := core.Status(); st.Role != raftcore.Follower || st.Term != 0 {
			t.Fatalf("Status() of an empty replica after 50 ticks = %+v, want a follower in term 0", st)
		}
		if _, busy := core.Effects(); busy {
			t.Fatal("Effects() of an empty replica reports pending work, want none")
		}
		must(t, kv.Close())
	})
}

func TestJoiningReplicaRejectsAppends(t *testing.T) {
	kv := NewMem()
	b := new(Batch)
	PutJoiningReplica(b, testGroup, 9)
	must(t, kv.Commit(b, true))

	l := openLog(t, kv, 0)
	core := newRaftCore(t, l)
	must(t, core.Step(11, &raftpb.Message{
		Type:    raftpb.MsgApp.Enum(),
		From:    new(uint64(1)),
		To:      new(uint64(9)),
		Term:    new(uint64(5)),
		Index:   new(uint64(1)),
		LogTerm: new(uint64(1)),
		Commit:  new(uint64(2)),
		Entries: newEntries(2, 5, 1, 8),
	}))

	eff, _ := core.Effects()
	if eff.StorageAppend == nil || len(eff.StorageAppend.GetEntries()) != 0 ||
		len(eff.StorageAppend.GetResponses()) != 1 {
		t.Fatalf(
			"Effects() after MsgApp to an empty replica = %+v, want a storage append with no "+
				"entries and one response", eff)
	}

	if resp := eff.StorageAppend.GetResponses()[0]; !resp.GetReject() || resp.GetRejectHint() != 0 {
		t.Fatalf("an empty replica's response to MsgApp = %v, want a rejection with hint 0", resp)
	}
}

func TestJoiningReplicaCanBeDeleted(t *testing.T) {
	kv := NewMem()
	b := new(Batch)
	PutJoiningReplica(b, testGroup, 9)
	PutTombstone(b, testGroup, 9)
	must(t, kv.Commit(b, true))
	if _, err := OpenLog(kv, testGroup, 0); !errors.Is(err, ErrReplicaDeleted) {
		t.Fatalf("OpenLog(tombstoned replica) = %v, want ErrReplicaDeleted", err)
	}
}

// newRaftCore creates a Raft core on l that accepts messages for replicas 1 to 3 from nodes 11 to
// 13.
func newRaftCore(t rapid.TB, l *Log) *raftcore.Core {
	t.Helper()
	core, err := raftcore.New(raftcore.Config{
		Group:               testGroup,
		SelfID:              l.Replica(),
		Storage:             l,
		AppliedIndex:        l.AppliedState().AppliedIndex,
		ElectionTicks:       10,
		Members:             l.AppliedState().Members,
		IsReplicaInMetadata: func(r raftcore.ReplicaID, n raftcore.NodeID) bool { return testMembers[r] == n },
	})
	must(t, err)
	return core
}

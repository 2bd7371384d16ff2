package store

import (
	"errors"
	"slices"
	"testing"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store/internal/layout"
)

func TestCorruptReplicaCannotOpenButKeepsData(t *testing.T) {
	kv := NewMem()
	b := new(Batch)
	for g := raftcore.GroupID(5); g < 8; g++ {
		PutBirth(b, Birth{Group: g, Replica: 2, Members: map[raftcore.ReplicaID]raftcore.NodeID{2: 1}})
	}

	want := []Mark{{Group: 5, Replica: 2, File: "000001.seg", Reason: "checksum"}, {Group: 7, Replica: 2}}
	PutCorruptMark(b, want[1])
	PutCorruptMark(b, want[0])
	if err := kv.Commit(b, true); err != nil {
		t.Fatal(err)
	}
	if got := mustLoadMarks(t, kv); !slices.Equal(got, want) {
		t.Errorf("LoadCorruptMarks() = %+v, want %+v", got, want)
	}
	if _, err := OpenLog(kv, 5, 0); !errors.Is(err, ErrReplicaDeleted) {
		t.Errorf("OpenLog(replica marked corrupt) = %v, want ErrReplicaDeleted", err)
	}
	if _, err := OpenLog(kv, 6, 0); err != nil {
		t.Errorf("OpenLog(unmarked replica) = %v, want success", err)
	}

	v, err := kv.View()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := LoadAppliedState(v, 5, layout.FirstKeyGeneration); err != nil {
		t.Errorf("LoadAppliedState(replica marked corrupt) = %v, want success", err)
	}
	if err := v.Close(); err != nil {
		t.Fatal(err)
	}

	b = new(Batch)
	PutTombstone(b, 5, 2)
	DeleteCorruptMark(b, 5)
	if err := kv.Commit(b, true); err != nil {
		t.Fatal(err)
	}
	if got := mustLoadMarks(t, kv); !slices.Equal(got, want[1:]) {
		t.Errorf("LoadCorruptMarks() after DeleteCorruptMark() = %+v, want %+v", got, want[1:])
	}
}

func TestCorruptionErrorWrapsSentinelAndCause(t *testing.T) {
	cause := errors.New("checksum")
	err := error(&CorruptionError{Group: 3, File: "000001.seg", Err: cause})
	if !errors.Is(err, ErrDamaged) || !errors.Is(err, cause) {
		t.Errorf("errors.Is(%v) is false for ErrDamaged or the cause, want true for both", err)
	}
}

func mustLoadMarks(t *testing.T, kv KV) []Mark {
	t.Helper()
	v, err := kv.View()
	if err != nil {
		t.Fatal(err)
	}

	all, err := LoadCorruptMarks(v)
	if err := errors.Join(err, v.Close()); err != nil {
		t.Fatal(err)
	}
	return all
}

package store

import (
	"errors"
	"reflect"
	"slices"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store/internal/layout"
	"github.com/multiraftd/multiraftd/raftcore/store/internal/storetest"
)

func TestReplicaListIncludesTombstones(t *testing.T) {
	forEachKV(t, func(t *testing.T, open func(rapid.TB) *crashableKV) {
		kv := open(t)
		b := new(Batch)
		for _, g := range []raftcore.GroupID{300, 2, 1 << 60, 7} {
			PutBirth(b, Birth{Group: g, Replica: raftcore.ReplicaID(g + 1), Members: testMembers})
		}

		PutTombstone(b, 7, 8)
		must(t, kv.Commit(b, true))
		v := storetest.ViewOf(t, kv)
		got, err := LoadReplicas(v)
		must(t, err)

		want := []StoredReplica{{2, 3, 1, false}, {7, 8, 0, true}, {300, 301, 1, false}, {1 << 60, 1<<60 + 1, 1, false}}
		if !slices.Equal(got, want) {
			t.Fatalf("LoadReplicas() = %v, want %v", got, want)
		}

		must(t, v.Close())
		must(t, kv.Close())
	})
}

func TestTombstoneKeepsOtherRaftGroups(t *testing.T) {
	kv := NewMem()
	b := new(Batch)
	for _, g := range []raftcore.GroupID{testGroup - 1, testGroup, testGroup + 1} {
		PutBirth(b, Birth{Group: g, Replica: 1, Members: testMembers})
		b.Set(append(StateMachineKeyPrefix(g, 1), 'x'), []byte("1"))
	}

	must(t, kv.Commit(b, true))
	commitAppend(t, kv, openLog(t, kv, 0), newStorageAppendMsg(newEntries(2, 1, 4, 8)...), true)
	b = new(Batch)
	PutTombstone(b, testGroup, 1)
	must(t, kv.Commit(b, true))
	if _, err := OpenLog(kv, testGroup, 0); !errors.Is(err, ErrReplicaDeleted) {
		t.Fatalf("OpenLog(tombstoned replica) = %v, want ErrReplicaDeleted", err)
	}

	v := storetest.ViewOf(t, kv)
	keys := 0
	must(t, v.Scan([]byte{layout.KeySpaceGroups}, []byte{layout.KeySpaceData + 1}, false, func(_, _ []byte) bool {
		keys++
		return true
	}))
	if keys != 1+2*4 {
		t.Fatalf("%d keys remain after PutTombstone(), want 9: the tombstone and 4 for each other group", keys)
	}
	must(t, v.Close())
}

func TestUnknownGroupReturnsErrNoGroup(t *testing.T) {
	kv := NewMem()
	if _, err := OpenLog(kv, testGroup, 0); !errors.Is(err, ErrNoGroup) {
		t.Fatalf("OpenLog(unknown group) = %v, want ErrNoGroup", err)
	}

	v := storetest.ViewOf(t, kv)
	if _, err := CurrentKeyGeneration(v, testGroup); !errors.Is(err, ErrNoGroup) {
		t.Fatalf("CurrentKeyGeneration(unknown group) = %v, want ErrNoGroup", err)
	}
	if groups, err := LoadReplicas(v); err != nil || len(groups) != 0 {
		t.Fatalf("LoadReplicas(empty store) = %v, %v, want none", groups, err)
	}
}

func TestReadEntryDataFromView(t *testing.T) {
	forEachKV(t, func(t *testing.T, open func(rapid.TB) *crashableKV) {
		kv := open(t)
		bootstrapGroup(t, kv)
		commitAppend(t, kv, openLog(t, kv, 0), newStorageAppendMsg(newEntry(2, 3, []byte("data")), newEntry(3, 3, nil)),
			true)

		v := storetest.ViewOf(t, kv)
		gen, err := CurrentKeyGeneration(v, testGroup)
		must(t, err)
		at, data, err := ReadEntryData(v, testGroup, gen, 2)
		if err != nil || at != (raftcore.Position{Index: 2, Term: 3}) || string(data) != "data" {
			t.Fatalf("ReadEntryData(2) = %v, %q, %v, want index 2, term 3 and \"data\"", at, data, err)
		}
		if _, data, err := ReadEntryData(v, testGroup, gen, 3); err != nil || len(data) != 0 {
			t.Fatalf("ReadEntryData(empty entry) = %q, %v, want no data and no error", data, err)
		}
		if _, _, err := ReadEntryData(v, testGroup, gen, 4); !errors.Is(err, ErrNotFound) {
			t.Fatalf("ReadEntryData(missing entry) = %v, want ErrNotFound", err)
		}

		must(t, v.Close())
		must(t, kv.Close())
	})
}

func TestAppliedStateRoundTrip(t *testing.T) {
	ids := rapid.SliceOfN(rapid.Uint64Min(1), 0, 4)
	rapid.Check(t, func(t *rapid.T) {
		applied := rapid.Uint64Max(layout.RaftLogIndexMax).Draw(t, "applied")
		want := State{
			AppliedIndex:       raftcore.Index(applied),
			AppliedTerm:        rapid.Uint64().Draw(t, "term"),
			AppliedEntriesHash: rapid.Uint64().Draw(t, "hash"),
			LastTruncated: raftcore.Position{
				Index: raftcore.Index(rapid.Uint64Max(applied).Draw(t, "truncated")),
				Term:  3,
			},
			ConfState: &raftpb.ConfState{
				Voters:         ids.Draw(t, "voters"),
				Learners:       ids.Draw(t, "learners"),
				VotersOutgoing: ids.Draw(t, "outgoing"),
				LearnersNext:   ids.Draw(t, "next"),
				AutoLeave:      new(rapid.Bool().Draw(t, "auto")),
			},
			Members: rapid.MapOfN(rapid.Custom(func(t *rapid.T) raftcore.ReplicaID {
				return raftcore.ReplicaID(rapid.Uint64().Draw(t, "r"))
			}),
				rapid.Custom(func(t *rapid.T) raftcore.NodeID { return raftcore.NodeID(rapid.Uint64().Draw(t, "n")) }),
				0, 5).Draw(t, "members"),
		}

		value := want.encode()
		if !slices.Equal(value, want.encode()) {
			t.Fatal("two encodings of one State differ, want identical bytes")
		}

		got, err := decodeState(value)
		must(t, err)
		if !proto.Equal(got.ConfState, want.ConfState) {
			t.Fatalf("decoded ConfState = %v, want %v", got.ConfState, want.ConfState)
		}

		clone := got.Clone()
		got.ConfState = nil
		want.ConfState = nil
		if !reflect.DeepEqual(got, want) {
			t.Fatalf("decodeState() = %+v, want %+v", got, want)
		}
		if clone.ConfState == nil || !reflect.DeepEqual(clone.Members, want.Members) {
			t.Fatalf("Clone() = %+v, want a ConfState and members %v", clone, want.Members)
		}

		for cut := range value {
			if _, err := decodeState(value[:cut]); !errors.Is(err, ErrDamaged) {
				t.Fatalf("decodeState(first %d of %d bytes) = %v, want ErrDamaged", cut, len(value), err)
			}
		}
	})
}

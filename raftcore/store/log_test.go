package store

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store/internal/layout"
)

const testGroup raftcore.GroupID = 7

var testMembers = map[raftcore.ReplicaID]raftcore.NodeID{1: 11, 2: 12, 3: 13}

func bootstrapGroup(t rapid.TB, kv KV) {
	t.Helper()
	b := new(Batch)
	PutBirth(b, Birth{Group: testGroup, Replica: 2, Members: testMembers})
	must(t, kv.Commit(b, true))
}

func openLog(t rapid.TB, kv KV, cacheBytes int) *Log {
	t.Helper()
	l, err := OpenLog(kv, testGroup, cacheBytes)
	must(t, err)
	return l
}

func newEntry(i, term uint64, data []byte) *raftpb.Entry {
	return &raftpb.Entry{Index: new(i), Term: new(term), Type: raftpb.EntryNormal.Enum(), Data: data}
}

// newEntries returns n consecutive entries, starting at index first.
func newEntries(first, term uint64, n, dataBytes int) []*raftpb.Entry {
	ents := make([]*raftpb.Entry, n)
	for i := range ents {
		data := make([]byte, dataBytes)
		copy(data, fmt.Sprintf("%d.%d", term, first+uint64(i)))
		ents[i] = newEntry(first+uint64(i), term, data)
	}
	return ents
}

func newStorageAppendMsg(ents ...*raftpb.Entry) *raftpb.Message {
	return &raftpb.Message{Entries: ents}
}

func commitAppend(t rapid.TB, kv KV, l *Log, m *raftpb.Message, sync bool) {
	t.Helper()
	b := new(Batch)
	l.Append(b, m)
	must(t, kv.Commit(b, sync))
}

func commitAppliedState(t rapid.TB, kv KV, l *Log, change func(*State)) {
	t.Helper()
	s := l.AppliedState().Clone()
	change(&s)
	b := new(Batch)
	l.PutAppliedState(b, s)
	must(t, kv.Commit(b, false))
}

func wantPanic(t *testing.T, f func()) {
	t.Helper()
	defer func() {
		if recover() == nil {
			t.Fatal("the call returned normally, want a panic")
		}
	}()
	f()
}

func TestBootstrapWritesInitialState(t *testing.T) {
	forEachKV(t, func(t *testing.T, open func(rapid.TB) *crashableKV) {
		kv := open(t)
		bootstrapGroup(t, kv)
		kv = kv.crash(t)
		l := openLog(t, kv, 0)
		hs, cs, err := l.InitialState()
		must(t, err)
		if hs.GetTerm() != 1 || hs.GetVote() != 0 || hs.GetCommit() != 1 {
			t.Fatalf("HardState after bootstrap = %v, want term 1, no vote, commit 1", hs)
		}
		if !slices.Equal(cs.GetVoters(), []uint64{1, 2, 3}) || len(cs.GetLearners()) != 0 {
			t.Fatalf("ConfState after bootstrap = %v, want voters [1 2 3] and no learners", cs)
		}

		first, _ := l.FirstIndex()
		last, _ := l.LastIndex()
		term, err := l.Term(1)
		if first != 2 || last != 1 || term != 1 || err != nil {
			t.Fatalf("after bootstrap, FirstIndex() = %d, LastIndex() = %d, Term(1) = %d, %v, want 2, 1, 1, nil",
				first, last, term, err)
		}

		s := l.AppliedState()
		if l.Replica() != 2 || l.KeyGeneration() != 1 || s.AppliedIndex != 1 || s.AppliedTerm != 1 ||
			!maps.Equal(s.Members, testMembers) {
			t.Fatalf("after bootstrap: replica %d, generation %d, state %+v, want replica 2, generation 1, "+
				"applied index and term 1, members %v", l.Replica(), l.KeyGeneration(), s, testMembers)
		}

		if snap, err := l.Snapshot(); err != nil || snap.GetMetadata().GetIndex() != 1 || len(snap.GetData()) != 0 {
			t.Fatalf("Snapshot() after bootstrap = %v, %v, want index 1 without data", snap, err)
		}
		must(t, kv.Close())
	})
}

func TestRawNodeStartsOnBootstrappedLog(t *testing.T) {
	kv := NewMem()
	bootstrapGroup(t, kv)
	_, err := raft.NewRawNode(&raft.Config{
		ID: 2, ElectionTick: 10, HeartbeatTick: 1, Storage: openLog(t, kv, 0), Applied: 1,
		MaxSizePerMsg: 1 << 20, MaxInflightMsgs: 16, AsyncStorageWrites: true,
		Logger: &raft.DefaultLogger{Logger: discardLogger},
	})
	must(t, err)
}

func TestOpenLogRaisesCommitToAppliedIndex(t *testing.T) {
	kv := NewMem()
	bootstrapGroup(t, kv)
	l := openLog(t, kv, 0)
	commitAppend(t, kv, l, newStorageAppendMsg(newEntries(2, 1, 3, 8)...), true)
	commitAppliedState(t, kv, l, func(s *State) {
		s.AppliedIndex = 4
		s.AppliedTerm = 1
	})

	hs, _, err := openLog(t, kv, 0).InitialState()
	must(t, err)
	if hs.GetCommit() != 4 {
		t.Fatalf("commit index after reopening = %d, want the applied index 4", hs.GetCommit())
	}
}

func TestAppendKeepsHardStateIfOmitted(t *testing.T) {
	kv := NewMem()
	bootstrapGroup(t, kv)
	l := openLog(t, kv, 0)
	m := newStorageAppendMsg(newEntries(2, 5, 1, 8)...)
	m.Term = new(uint64(5))
	m.Vote = new(uint64(3))
	m.Commit = new(uint64(2))
	commitAppend(t, kv, l, m, true)
	commitAppend(t, kv, l, newStorageAppendMsg(newEntries(3, 5, 1, 8)...), true)

	hs, _, err := openLog(t, kv, 0).InitialState()
	must(t, err)
	if hs.GetTerm() != 5 || hs.GetVote() != 3 || hs.GetCommit() != 2 {
		t.Fatalf("HardState after an append without one = %v, want term 5, vote 3, commit 2", hs)
	}
}

// A new commit index alone causes no write, but is stored no later than the next entry. A replica
// that has an entry must know of the membership changes that were committed before it.
func TestAppendDefersCommitIndex(t *testing.T) {
	kv := NewMem()
	bootstrapGroup(t, kv)
	l := openLog(t, kv, 0)
	commitAppend(t, kv, l, newStorageAppendMsg(newEntries(2, 1, 2, 8)...), true)

	b := new(Batch)
	l.Append(b, &raftpb.Message{Term: new(uint64(1)), Commit: new(uint64(3))})
	if len(b.Ops()) != 0 {
		t.Errorf("a new commit index caused the operations %v, want none", b.Ops())
	}

	commitAppend(t, kv, l, newStorageAppendMsg(newEntries(4, 1, 1, 8)...), true)
	hs, _, err := openLog(t, kv, 0).InitialState()
	must(t, err)
	if hs.GetCommit() != 3 {
		t.Errorf("commit index after the next entry = %d, want 3", hs.GetCommit())
	}
}

func TestAppendDeletesOverwrittenTail(t *testing.T) {
	forEachKV(t, func(t *testing.T, open func(rapid.TB) *crashableKV) {
		kv := open(t)
		bootstrapGroup(t, kv)
		l := openLog(t, kv, 0)
		commitAppend(t, kv, l, newStorageAppendMsg(newEntries(2, 1, 9, 8)...), true)
		commitAppend(t, kv, l, newStorageAppendMsg(newEntries(4, 2, 1, 8)...), true)

		for _, l := range []*Log{l, openLog(t, kv, 0)} {
			if last, _ := l.LastIndex(); last != 4 {
				t.Fatalf("LastIndex() after overwriting the tail = %d, want 4", last)
			}
			if term, err := l.Term(4); term != 2 || err != nil {
				t.Fatalf("Term(4) after overwriting the tail = %d, %v, want 2", term, err)
			}
		}

		must(t, kv.Close())
	})
}

func TestPutStateDeletesTruncatedEntries(t *testing.T) {
	forEachKV(t, func(t *testing.T, open func(rapid.TB) *crashableKV) {
		kv := open(t)
		bootstrapGroup(t, kv)
		l := openLog(t, kv, 1<<20)
		commitAppend(t, kv, l, newStorageAppendMsg(newEntries(2, 1, 9, 8)...), true)
		commitAppliedState(t, kv, l, func(s *State) {
			s.AppliedIndex = 8
			s.AppliedTerm = 1
			s.LastTruncated = raftcore.Position{Index: 5, Term: 1}
		})

		for _, l := range []*Log{l, openLog(t, kv, 0)} {
			if first, _ := l.FirstIndex(); first != 6 {
				t.Fatalf("FirstIndex() after truncation = %d, want 6", first)
			}
			if _, err := l.Entries(5, 7, 1<<20); err != raft.ErrCompacted {
				t.Fatalf("Entries(5, 7) after truncation = %v, want ErrCompacted", err)
			}
			if ents, err := l.Entries(6, 11, 1<<20); err != nil || len(ents) != 5 {
				t.Fatalf("Entries(6, 11) = %d entries, %v, want 5", len(ents), err)
			}
		}

		must(t, kv.Close())
	})
}

func TestCacheServesEntriesWithoutCopying(t *testing.T) {
	kv := NewMem()
	bootstrapGroup(t, kv)
	l := openLog(t, kv, 1<<20)
	ents := newEntries(2, 1, 10, 100)
	commitAppend(t, kv, l, newStorageAppendMsg(ents...), true)

	views := kv.Counters().ViewsOpened.Load()
	got, err := l.Entries(4, 12, 1<<20)
	must(t, err)
	if !slices.Equal(got, ents[2:]) { // compares pointers, not contents
		t.Fatal("Entries() returned other pointers than were appended, want the cached entries")
	}
	if kv.Counters().ViewsOpened.Load() != views {
		t.Fatal("Entries() read the store, want a cache hit")
	}

	// Appending to the returned slice must not modify the cache.
	mine := append(got[:2:2], newEntry(99, 9, nil))
	_ = append(got, mine...)
	if again, err := l.Entries(4, 12, 1<<20); err != nil || !slices.Equal(again, ents[2:]) {
		t.Fatalf("Entries() after appending to an earlier result = %v, %v, want the original entries", again, err)
	}

	l.DropCache()
	got, err = l.Entries(4, 12, 1<<20)
	if err != nil || len(got) != 8 || kv.Counters().ViewsOpened.Load() == views {
		t.Fatalf("Entries() after DropCache() = %d entries, %v, want 8 read from the store", len(got), err)
	}
}

func TestTermOfLastEntryIsMemoized(t *testing.T) {
	kv := NewMem()
	bootstrapGroup(t, kv)
	l := openLog(t, kv, 1<<20)
	commitAppend(t, kv, l, newStorageAppendMsg(newEntries(2, 3, 4, 10)...), true)

	term := func(l *Log, want, reads uint64) {
		t.Helper()
		before := kv.Counters().ViewsOpened.Load()
		last, err := l.LastIndex()
		must(t, err)
		if got, err := l.Term(last); err != nil || got != want {
			t.Fatalf("Term(%d) = %d, %v, want %d", last, got, err, want)
		}
		if got := kv.Counters().ViewsOpened.Load() - before; got != reads {
			t.Fatalf("Term(%d) read the store %d times, want %d", last, got, reads)
		}
	}

	l.DropCache()
	term(l, 3, 0)
	again := openLog(t, kv, 1<<20)
	term(again, 3, 1)
	term(again, 3, 0)

	// Overwriting the last entry must invalidate the remembered term.
	commitAppend(t, kv, again, newStorageAppendMsg(newEntries(5, 4, 1, 10)...), true)
	again.cache.dropAll()
	term(again, 4, 0)
}

func TestCacheSizeIsBounded(t *testing.T) {
	const limit, data = 64 << 10, 1000
	kv := NewMem()
	bootstrapGroup(t, kv)
	l := openLog(t, kv, limit)

	for i := uint64(2); i < 1000; i++ {
		commitAppend(t, kv, l, newStorageAppendMsg(newEntries(i, 1, 1, data)...), false)
		c := &l.cache
		if c.cachedBytes > limit || c.evictedBytesNotFreed > limit ||
			c.cachedBytes != len(c.ents)*(data+cachedEntryOverheadBytes) {
			t.Fatalf("after entry %d the cache counts %d bytes for %d entries and %d evicted bytes, want an exact "+
				"count and at most %d bytes each", i, c.cachedBytes, len(c.ents), c.evictedBytesNotFreed, limit)
		}
	}

	if n := len(l.cache.ents); n < limit/(data+cachedEntryOverheadBytes) {
		t.Fatalf("the full cache holds %d entries, want at least %d", n, limit/(data+cachedEntryOverheadBytes))
	}

	commitAppend(t, kv, l, newStorageAppendMsg(newEntries(1000, 1, 1, limit)...), false)
	if len(l.cache.ents) != 0 || l.cache.cachedBytes != 0 {
		t.Fatalf("after an oversized entry the cache holds %d entries and %d bytes, want none",
			len(l.cache.ents), l.cache.cachedBytes)
	}
}

func TestAppendAllocatesOnce(t *testing.T) {
	kv := NewMem()
	bootstrapGroup(t, kv)
	l := openLog(t, kv, 0)
	ents := newEntries(2, 1, 64, 4<<10)
	b := new(Batch)
	l.addEntriesToBatch(b, ents)

	allocs := testing.AllocsPerRun(20, func() {
		b.Reset()
		l.addEntriesToBatch(b, ents)
	})
	if allocs > 1 {
		t.Fatalf("addEntriesToBatch(64 entries) made %v allocations, want at most 1", allocs)
	}
}

func TestLogPanicsOnBrokenInvariants(t *testing.T) {
	kv := NewMem()
	bootstrapGroup(t, kv)
	l := openLog(t, kv, 0)
	commitAppend(t, kv, l, newStorageAppendMsg(newEntries(2, 1, 4, 8)...), true)
	commitAppliedState(t, kv, l, func(s *State) {
		s.AppliedIndex = 3
		s.AppliedTerm = 1
	})

	b := new(Batch)
	wantPanic(t, func() { l.Append(b, newStorageAppendMsg(newEntries(7, 1, 1, 8)...)) })
	wantPanic(t, func() { l.Append(b, newStorageAppendMsg(newEntries(3, 2, 1, 8)...)) })
	wantPanic(t, func() { l.Append(b, newStorageAppendMsg(newEntry(6, 1, nil), newEntry(8, 1, nil))) })
	wantPanic(t, func() { l.Append(b, &raftpb.Message{Snapshot: &raftpb.Snapshot{}}) })

	for _, change := range []func(*State){
		func(s *State) { s.AppliedIndex = 2 },
		func(s *State) { s.AppliedIndex = 6 },
		func(s *State) { s.LastTruncated.Index = 4 },
		func(s *State) { s.LastTruncated.Index = 0 },
	} {
		s := l.AppliedState().Clone()
		change(&s)
		wantPanic(t, func() { l.PutAppliedState(b, s) })
	}
}

func TestOpenLogRejectsInconsistentData(t *testing.T) {
	entries := layout.GenerationDataKey(testGroup, layout.FirstKeyGeneration, layout.KeyKindEntry)
	for name, damage := range map[string]func(b *Batch){
		"no hard state": func(b *Batch) { b.Delete(layout.RaftGroupKey(testGroup, layout.KeyKindHardState)) },
		"no applied state": func(b *Batch) {
			b.Delete(layout.GenerationDataKey(testGroup, layout.FirstKeyGeneration, layout.KeyKindAppliedState))
		},
		"a torn applied state": func(b *Batch) {
			b.Set(layout.GenerationDataKey(testGroup, layout.FirstKeyGeneration, layout.KeyKindAppliedState),
				[]byte{layout.ValueEncodingVersion, 1})
		},
		"an unknown version": func(b *Batch) {
			b.Set(layout.RaftGroupKey(testGroup, layout.KeyKindHardState),
				[]byte{layout.ValueEncodingVersion + 1, 1, 0, 1})
		},
		"committed past the end": func(b *Batch) {
			b.Set(layout.RaftGroupKey(testGroup, layout.KeyKindHardState), encodeHardState(1, 0, 9))
		},
		"a gap after truncation": func(b *Batch) { b.Delete(layout.AppendEntryKey(nil, entries, 2)) },
		"entries before it": func(b *Batch) {
			b.Set(layout.AppendEntryKey(nil, entries, 1), []byte{layout.ValueEncodingVersion, 0, 1})
		},
		"a foreign key among all": func(b *Batch) { b.Set(append(layout.AppendEntryKey(nil, entries, 9), 0), nil) },
	} {
		t.Run(name, func(t *testing.T) {
			kv := NewMem()
			bootstrapGroup(t, kv)
			commitAppend(t, kv, openLog(t, kv, 0), newStorageAppendMsg(newEntries(2, 1, 4, 8)...), true)
			b := new(Batch)
			damage(b)
			must(t, kv.Commit(b, true))
			if _, err := OpenLog(kv, testGroup, 0); !errors.Is(err, ErrDamaged) {
				t.Fatalf("OpenLog() = %v, want ErrDamaged", err)
			}
		})
	}
}

func TestLogReportsMissingEntry(t *testing.T) {
	kv := NewMem()
	bootstrapGroup(t, kv)
	l := openLog(t, kv, 0)
	commitAppend(t, kv, l, newStorageAppendMsg(newEntries(2, 1, 8, 8)...), true)

	b := new(Batch)
	b.Delete(layout.AppendEntryKey(nil, layout.GenerationDataKey(testGroup, layout.FirstKeyGeneration,
		layout.KeyKindEntry), 5))
	must(t, kv.Commit(b, true))
	if ents, err := l.Entries(2, 10, 1<<20); !errors.Is(err, ErrDamaged) {
		t.Fatalf("Entries() across a missing entry = %d entries, %v, want ErrDamaged", len(ents), err)
	}
	if _, err := openLog(t, kv, 0).Term(5); !errors.Is(err, ErrDamaged) {
		t.Fatalf("Term(missing entry) = %v, want ErrDamaged", err)
	}
	if ents, err := l.Entries(2, 5, 1<<20); err != nil || len(ents) != 3 {
		t.Fatalf("Entries() before the missing entry = %d entries, %v, want 3", len(ents), err)
	}
}

func TestEntrySizeMatchesProtobuf(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		e := &raftpb.Entry{}
		if rapid.Bool().Draw(t, "fields") {
			e = newEntry(rapid.Uint64().Draw(t, "index"), rapid.Uint64().Draw(t, "term"), nil)
		}
		if n := rapid.IntRange(-1, 300).Draw(t, "bytes"); n >= 0 {
			e.Data = make([]byte, n)
		}
		if got, want := entryProtoSize(e), uint64(proto.Size(e)); got != want {
			t.Fatalf("entryProtoSize() = %d, want %d", got, want)
		}
	})
}

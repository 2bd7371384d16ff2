package store

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"testing"

	"go.etcd.io/raft/v3/raftpb"
	"pgregory.net/rapid"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store/internal/layout"
	"github.com/multiraftd/multiraftd/raftcore/store/internal/storetest"
)

// laggingReplica is the learner of testGroup that receives the snapshot in these tests.
const laggingReplica raftcore.ReplicaID = 9

var snapshotMembers = map[raftcore.ReplicaID]raftcore.NodeID{1: 11, 2: 12, 3: 13, laggingReplica: 19}

// createLogForSnapshot creates testGroup in kv, as the source of a snapshot. Its log has the
// entries [2, last], all in term 3, and the given applied and truncated indexes. The state machine
// has one key per applied entry.
func createLogForSnapshot(t rapid.TB, kv KV, last, applied, truncated uint64, dataBytes int) *Log {
	t.Helper()
	bootstrapGroup(t, kv)
	l := openLog(t, kv, 0)
	m := newStorageAppendMsg(newEntries(2, 3, int(last)-1, dataBytes)...)
	m.Term = new(uint64(3))
	m.Vote = new(uint64(2))
	m.Commit = new(applied)
	commitAppend(t, kv, l, m, true)

	b := new(Batch)
	for i := uint64(2); i <= applied; i++ {
		b.Set(stateMachineKey(l.KeyGeneration(), i), fmt.Append(nil, "row ", i))
	}

	s := l.AppliedState().Clone()
	s.AppliedIndex = raftcore.Index(applied)
	s.AppliedTerm = 3
	s.AppliedEntriesHash = 0xfeed
	s.LastTruncated = raftcore.Position{Index: raftcore.Index(truncated), Term: 3}
	if truncated <= 1 {
		s.LastTruncated = bootstrapLogPosition
	}

	s.Members = snapshotMembers
	s.ConfState = &raftpb.ConfState{
		Voters:    []uint64{1, 2, 3},
		Learners:  []uint64{uint64(laggingReplica)},
		AutoLeave: new(false),
	}

	l.PutAppliedState(b, s)
	must(t, kv.Commit(b, true))
	return l
}

func stateMachineKey(gen, i uint64) []byte {
	return binary.BigEndian.AppendUint64(StateMachineKeyPrefix(testGroup, gen), i)
}

// readSnapshotChunks reads the snapshot of testGroup in chunks.
func readSnapshotChunks(t rapid.TB, kv KV, bytesMax int) (*Snapshot, [][]byte) {
	t.Helper()
	v := storetest.ViewOf(t, kv)
	s, err := OpenSnapshot(v, testGroup)
	must(t, err)
	var chunks [][]byte

	for at := (SnapshotCursor{}); ; {
		data, next, last, err := s.ReadChunk(at, bytesMax)
		must(t, err)
		again, _, _, err := s.ReadChunk(at, bytesMax)
		must(t, err)
		if !bytes.Equal(data, again) || len(data) > bytesMax || !last && len(data) < bytesMax {
			t.Fatalf("ReadChunk() = %d bytes (last: %v), then %d bytes when repeated, want identical chunks of %d "+
				"bytes, or fewer if last", len(data), last, len(again), bytesMax)
		}

		chunks = append(chunks, data)
		at = next
		if last {
			break
		}
	}

	must(t, v.Close())
	return s, chunks
}

func newSnapshotAppendMsg(s *Snapshot, entries ...*raftpb.Entry) *raftpb.Message {
	at := s.Position()
	m := newStorageAppendMsg(entries...)
	m.Term = new(uint64(4))
	m.Vote = new(uint64(0))
	m.Commit = new(uint64(at.Index))
	m.Snapshot = &raftpb.Snapshot{
		Metadata: &raftpb.SnapshotMetadata{
			Index:     new(uint64(at.Index)),
			Term:      new(at.Term),
			ConfState: s.State.ConfState,
		},
	}
	return m
}

// openJoiningReplica creates an empty replica in kv, like one that is being added to an existing
// Raft group, and opens its log.
func openJoiningReplica(t rapid.TB, kv KV) *Log {
	t.Helper()
	b := new(Batch)
	PutJoiningReplica(b, testGroup, laggingReplica)
	must(t, kv.Commit(b, true))
	return openLog(t, kv, 1<<20)
}

// receiveSnapshot stages the chunks of a snapshot in l, with one commit per chunk.
func receiveSnapshot(t rapid.TB, kv KV, l *Log, s *Snapshot, chunks [][]byte) {
	t.Helper()
	b := new(Batch)
	staging := l.StageSnapshot(b, s.Position(), s.State.ConfState)
	for i, data := range chunks {
		must(t, staging.AddChunk(b, data, i == len(chunks)-1))
		must(t, kv.Commit(b, false))
		b = new(Batch)
	}

	if !staging.IsComplete() {
		t.Fatal("IsComplete() after the last chunk = false, want true")
	}
}

// keyValuesOfGeneration returns the stored records of testGroup under generation number gen. The
// map key is the part of the store key after that number.
func keyValuesOfGeneration(t rapid.TB, v View, gen uint64) map[string]string {
	t.Helper()
	all := map[string]string{}
	lo := layout.GenerationDataKey(testGroup, gen, 0)[:layout.DataKeyBytes-1]
	must(t, v.Scan(lo, layout.PrefixUpperBound(lo), false, func(key, value []byte) bool {
		all[string(key[len(lo):])] = string(value)
		return true
	}))
	return all
}

func TestSnapshotHasOnlyAppliedData(t *testing.T) {
	forEachKV(t, func(t *testing.T, open func(rapid.TB) *crashableKV) {
		for _, bytesMax := range []int{1, 7, 100, 1 << 20} {
			from := open(t)
			to := open(t)
			src := createLogForSnapshot(t, from, 40, 30, 12, 64) // entries 31 to 40 are not applied
			s, chunks := readSnapshotChunks(t, from, bytesMax)
			l := openJoiningReplica(t, to)
			receiveSnapshot(t, to, l, s, chunks)
			commitAppend(t, to, l, newSnapshotAppendMsg(s), true)

			v := storetest.ViewOf(t, from)
			w := storetest.ViewOf(t, to)
			want := keyValuesOfGeneration(t, v, 1)
			got := keyValuesOfGeneration(t, w, 2)
			for i := uint64(31); i <= 40; i++ {
				delete(want, string(binary.BigEndian.AppendUint64([]byte{layout.KeyKindEntry}, i)))
			}

			if len(want) != 1+18+29 || len(got) != len(want) {
				t.Fatalf("the sender has %d applied keys and the installed snapshot %d, want 48 each",
					len(want), len(got))
			}

			for k, value := range want {
				if got[k] != value {
					t.Fatalf("installed value of key %x = %x, want %x", k, got[k], value)
				}
			}

			hard, _, err := l.InitialState()
			must(t, err)
			if hard.GetVote() != 0 || hard.GetTerm() != 4 || src.hardState.GetVote() != 2 {
				t.Fatalf("HardState after the snapshot = %v, sender's vote = %d, want term 4 without a vote, and 2",
					hard, src.hardState.GetVote())
			}
			must(t, errors.Join(v.Close(), w.Close(), from.Close(), to.Close()))
		}
	})
}

func TestInstalledSnapshotIsUsableLog(t *testing.T) {
	forEachKV(t, func(t *testing.T, open func(rapid.TB) *crashableKV) {
		from := open(t)
		to := open(t)
		createLogForSnapshot(t, from, 30, 30, 12, 64)
		s, chunks := readSnapshotChunks(t, from, 100)
		l := openJoiningReplica(t, to)
		receiveSnapshot(t, to, l, s, chunks)
		commitAppend(t, to, l, newSnapshotAppendMsg(s, newEntries(31, 4, 3, 8)...), true)
		to = to.crash(t)

		again := openLog(t, to, 0)
		for _, log := range []*Log{l, again} {
			first, _ := log.FirstIndex()
			last, _ := log.LastIndex()
			if first != 13 || last != 33 || log.KeyGeneration() != 2 || log.Replica() != laggingReplica ||
				log.AppliedState().AppliedIndex != 30 || log.AppliedState().AppliedEntriesHash != 0xfeed {
				t.Fatalf("log after the snapshot = entries [%d, %d], %+v, want [13, 33], generation 2, replica %d, "+
					"applied index 30, hash 0xfeed", first, last, log, laggingReplica)
			}
		}

		ents, err := again.Entries(13, 34, 1<<30)
		must(t, err)
		if len(ents) != 21 || ents[0].GetTerm() != 3 || ents[20].GetTerm() != 4 ||
			!bytes.HasPrefix(ents[17].GetData(), []byte("3.30")) {
			t.Fatalf("Entries(13, 34) = %d entries %v, want 21 from term 3 to 4, with data 3.30 at index 30",
				len(ents), ents)
		}

		if core := newRaftCore(t, again); core.Status().Commit != 30 {
			t.Fatalf("Status() after the snapshot = %+v, want commit index 30", core.Status())
		}
		must(t, errors.Join(from.Close(), to.Close()))
	})
}

func TestSnapshotReplacesExistingLog(t *testing.T) {
	forEachKV(t, func(t *testing.T, open func(rapid.TB) *crashableKV) {
		from := open(t)
		to := open(t)
		createLogForSnapshot(t, from, 30, 30, 12, 64)
		s, chunks := readSnapshotChunks(t, from, 100)
		bootstrapGroup(t, to)

		l := openLog(t, to, 1<<20)
		// The old log is longer than the snapshot, and uncommitted.
		commitAppend(t, to, l, newStorageAppendMsg(newEntries(2, 2, 50, 8)...), true)
		receiveSnapshot(t, to, l, s, chunks)
		commitAppend(t, to, l, newSnapshotAppendMsg(s), true)
		if term, err := l.Term(30); err != nil || term != 3 {
			t.Fatalf("Term(30) after the snapshot = %d, %v, want 3", term, err)
		}
		if _, err := l.Term(31); err == nil {
			t.Fatal("Term(31) succeeded after a snapshot at index 30 replaced the log, want an error")
		}

		v := storetest.ViewOf(t, to)
		if old := keyValuesOfGeneration(t, v, 1); len(old) != 0 {
			t.Fatalf("the old generation has %d keys after the snapshot, want 0", len(old))
		}
		must(t, errors.Join(v.Close(), from.Close(), to.Close()))
	})
}

func TestStagingRejectsInvalidSnapshot(t *testing.T) {
	from := NewMem()
	createLogForSnapshot(t, from, 30, 30, 12, 64)
	s, chunks := readSnapshotChunks(t, from, 1<<20)
	whole := chunks[0]
	record := func(suffix string, value []byte) []byte {
		return append(snapshotRecordHeader([]byte(suffix), len(value)), value...)
	}
	entry := func(i, term uint64) []byte {
		return record("L"+string(binary.BigEndian.AppendUint64(nil, i)), appendEntryHeader(nil, newEntry(i, term, nil)))
	}
	state := record("A", s.State.encode())
	full := bytes.Clone(state)
	for i := uint64(13); i <= 30; i++ {
		full = append(full, entry(i, 3)...)
	}

	other := s.State.Clone()
	other.Members = map[raftcore.ReplicaID]raftcore.NodeID{1: 11, 2: 12, 3: 13}
	for name, row := range map[string]struct {
		data []byte
		at   raftcore.Position
		conf *raftpb.ConfState
	}{
		"another position":          {data: whole, at: raftcore.Position{Index: 30, Term: 4}},
		"another membership":        {data: whole, conf: &raftpb.ConfState{Voters: []uint64{1, 2}}},
		"nothing":                   {},
		"cut off":                   {data: whole[:len(whole)-1]},
		"a member without a node":   {data: record("A", other.encode())},
		"no state":                  {data: entry(13, 3)},
		"the state twice":           {data: slices.Concat(full, state)},
		"a gap in the log":          {data: slices.Concat(state, entry(14, 3))},
		"a log that ends too soon":  {data: full[:len(full)-len(entry(30, 3))]},
		"a log with an extra entry": {data: slices.Concat(full, entry(31, 3))},
		"a log of falling terms":    {data: slices.Concat(state, entry(13, 2))},
		"a log of a later term":     {data: slices.Concat(state, entry(13, 4))},
		"an entry that is none": {
			data: slices.Concat(state, record("L"+string(binary.BigEndian.AppendUint64(nil, 13)), []byte{9})),
		},
		"an entry under a short key": {data: slices.Concat(state, record("L1", nil))},
		"keys that do not ascend":    {data: slices.Concat(full, record("Mb", nil), record("Ma", nil))},
		"the same key twice":         {data: slices.Concat(full, record("Mb", nil), record("Mb", nil))},
		"a hard state":               {data: slices.Concat(full, record("H", encodeHardState(9, 2, 9)))},
		"a key without a kind":       {data: slices.Concat(full, record("", nil))},
		"a key that is too long": {
			data: slices.Concat(full, record("M"+string(make([]byte, snapshotKeyBytesMax)), nil)),
		},
		"a value that is too long": {
			data: slices.Concat(full, snapshotRecordHeader([]byte("M"), snapshotValueBytesMax+1)),
		},
		"a length that has no end":    {data: slices.Concat(full, bytes.Repeat([]byte{0x80}, 12))},
		"a state that is not decoded": {data: record("A", []byte{9})},
		"a state under a longer key":  {data: record("Ax", s.State.encode())},
	} {
		at, conf := row.at, row.conf
		if at.Index == 0 {
			at = s.Position()
		}
		if conf == nil {
			conf = s.State.ConfState
		}

		b := new(Batch)
		err := openJoiningReplica(t, NewMem()).StageSnapshot(b, at, conf).AddChunk(b, row.data, true)
		if !errors.Is(err, ErrInvalidSnapshot) {
			t.Errorf("AddChunk(%s) = %v, want ErrInvalidSnapshot", name, err)
		}
	}

	for name, data := range map[string][]byte{"the snapshot as it is": whole, "a machine without keys": full} {
		b := new(Batch)
		err := openJoiningReplica(t, NewMem()).StageSnapshot(b, s.Position(), s.State.ConfState).AddChunk(b, data, true)
		if err != nil {
			t.Errorf("AddChunk(%s) = %v, want success", name, err)
		}
	}
}

func TestAppendPanicsOnUnstagedSnapshot(t *testing.T) {
	from := NewMem()
	to := NewMem()
	createLogForSnapshot(t, from, 30, 30, 12, 64)
	s, chunks := readSnapshotChunks(t, from, 1<<20)
	wantPanic(t, func() { openJoiningReplica(t, to).Append(new(Batch), newSnapshotAppendMsg(s)) })

	l := openLog(t, to, 0)
	b := new(Batch)
	must(t, l.StageSnapshot(b, s.Position(), s.State.ConfState).AddChunk(b, chunks[0][:100], false))
	wantPanic(t, func() { l.Append(new(Batch), newSnapshotAppendMsg(s)) })

	l = openLog(t, to, 0)
	receiveSnapshot(t, to, l, s, chunks)
	other := newSnapshotAppendMsg(s)
	other.Snapshot.Metadata.Index = new(uint64(29))
	wantPanic(t, func() { l.Append(new(Batch), other) })
}

func TestStagedSnapshotIsDeletedAfterCrash(t *testing.T) {
	forEachKV(t, func(t *testing.T, open func(rapid.TB) *crashableKV) {
		from := open(t)
		to := open(t)
		createLogForSnapshot(t, from, 30, 30, 12, 64)
		s, chunks := readSnapshotChunks(t, from, 100)
		l := createLogForSnapshot(t, to, 20, 10, 1, 8)
		before := storetest.ViewOf(t, to)
		want := keyValuesOfGeneration(t, before, 1)
		must(t, before.Close())
		if l.DropLeftoverData(new(Batch)) {
			t.Fatal("DropLeftoverData() without a staged snapshot = true, want false")
		}

		receiveSnapshot(t, to, l, s, chunks)
		must(t, to.Commit(new(Batch), true)) // simulates an fsync caused by another Raft group
		to = to.crash(t)
		l = openLog(t, to, 0)

		b := new(Batch)
		if !l.DropLeftoverData(b) {
			t.Fatal("DropLeftoverData() after a crash with a staged snapshot = false, want true")
		}

		must(t, to.Commit(b, true))
		v := storetest.ViewOf(t, to)
		if got := keyValuesOfGeneration(t, v, 2); len(got) != 0 {
			t.Fatalf("%d staged keys remain after DropLeftoverData(), want 0", len(got))
		}
		if got := keyValuesOfGeneration(t, v, 1); len(got) != len(want) {
			t.Fatalf("the current generation has %d keys after DropLeftoverData(), want %d", len(got), len(want))
		}
		must(t, errors.Join(v.Close(), from.Close(), to.Close()))
	})
}

// recordingKV is a KV that records the operations of each commit.
type recordingKV struct {
	KV
	commits [][]Op
}

func (c *recordingKV) Commit(b *Batch, sync bool) error {
	c.commits = append(c.commits, copyOps(b.Ops()))
	return c.KV.Commit(b, sync)
}

// A crash can happen between any two commits of a snapshot installation. The replica must then be
// entirely in its old state or entirely in its new state.
func TestSnapshotInstallIsAtomic(t *testing.T) {
	forEachKV(t, func(t *testing.T, open func(rapid.TB) *crashableKV) {
		from := NewMem()
		createLogForSnapshot(t, from, 30, 30, 12, 64)
		s, chunks := readSnapshotChunks(t, from, 150)
		list := &recordingKV{KV: NewMem()}
		l := createLogForSnapshot(t, list, 20, 10, 1, 8)
		b := new(Batch)
		given := l.StageSnapshot(b, s.Position(), s.State.ConfState)

		for _, data := range chunks[:len(chunks)/2] {
			must(t, given.AddChunk(b, data, false))
			must(t, list.Commit(b, false))
			b = new(Batch)
		}

		l.DropStagedSnapshot(b) // abandon the snapshot received so far
		must(t, list.Commit(b, false))
		receiveSnapshot(t, list, l, s, chunks)
		activation := len(list.commits)
		commitAppend(t, list, l, newSnapshotAppendMsg(s), true)
		commitAppend(t, list, l, newStorageAppendMsg(newEntries(31, 4, 2, 8)...), true)

		kv := open(t)
		for n, ops := range list.commits {
			must(t, kv.Commit(&Batch{ops: ops}, true))
			if n < 2 { // The first two commits only set up the replica's old state.
				continue
			}

			log := openLog(t, kv, 0)
			gen := uint64(1)
			applied := raftcore.Index(10)
			keys := 1 + 19 + 9

			if n >= activation {
				gen = 2
				applied = 30
				keys = 1 + 18 + 29 + 2*(n-activation)
			}

			if log.KeyGeneration() != gen || log.AppliedState().AppliedIndex != applied {
				t.Fatalf("after commit %d the log has generation %d and applied index %d, want %d and %d",
					n, log.KeyGeneration(), log.AppliedState().AppliedIndex, gen, applied)
			}

			newRaftCore(t, log)
			v := storetest.ViewOf(t, kv)
			if got := keyValuesOfGeneration(t, v, gen); len(got) != keys {
				t.Fatalf("after commit %d: %d keys of generation %d, want %d", n, len(got), gen, keys)
			}
			must(t, v.Close())
		}

		if len(list.commits) != activation+2 || activation < 20 {
			t.Fatalf("recorded %d commits, %d of them before the snapshot's activation, "+
				"want at least 20 before and exactly 2 more", len(list.commits), activation)
		}
		must(t, kv.Close())
	})
}

func FuzzSnapshotStaging(f *testing.F) {
	from := NewMem()
	createLogForSnapshot(f, from, 30, 30, 12, 64)
	s, chunks := readSnapshotChunks(f, from, 1<<20)
	f.Add(chunks[0], 10)
	f.Fuzz(func(t *testing.T, data []byte, cut int) {
		l := openJoiningReplica(t, NewMem())
		b := new(Batch)
		staging := l.StageSnapshot(b, s.Position(), s.State.ConfState)
		cut = min(max(cut, 0), len(data))

		err := staging.AddChunk(b, data[:cut], false)
		if err == nil {
			err = staging.AddChunk(b, data[cut:], true)
		}
		if (err == nil) != staging.IsComplete() {
			t.Fatalf("IsComplete() = %v after the last AddChunk() returned %v, want %v",
				staging.IsComplete(), err, err == nil)
		}

		lo, hi := newerGenerationsRange(testGroup, 1)
		for _, op := range b.Ops() {
			if op.Kind == Set && (bytes.Compare(op.Key, lo) < 0 || bytes.Compare(op.Key, hi) >= 0) {
				t.Fatalf("AddChunk() wrote key %x, want it in the staging range [%x, %x)", op.Key, lo, hi)
			}
		}
	})
}

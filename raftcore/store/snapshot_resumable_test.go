package store

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store/internal/storetest"
	"github.com/multiraftd/multiraftd/raftcore/store/journal"
)

// copyReceiver is the destination of resumable snapshots.
type copyReceiver struct {
	t       rapid.TB
	kv      *MemKV
	log     *Log
	partial *PartialCopy
	bytes   int // received so far
}

func newCopyReceiver(t rapid.TB) *copyReceiver {
	kv := NewMem()
	return &copyReceiver{t: t, kv: kv, log: openJoiningReplica(t, kv), partial: new(PartialCopy)}
}

func (c *copyReceiver) restart() {
	c.log = openLog(c.t, c.kv, 0)
	c.partial = c.log.TakePartialCopy()
	if c.partial == nil {
		c.partial = new(PartialCopy)
	}

	v := storetest.ViewOf(c.t, c.kv)
	for !c.partial.IsLoaded() {
		must(c.t, c.partial.LoadMore(v))
	}
	must(c.t, v.Close())
}

// transfer sends chunks while proceed returns true, and reports whether it installed the snapshot.
func (c *copyReceiver) transfer(from KV, chunkBytes int, proceed func(chunk int) bool) bool {
	s, err := OpenSnapshot(storetest.ViewOf(c.t, from), testGroup)
	must(c.t, err)
	r := NewResumableSnapshot(s, from.View)
	defer func() { must(c.t, r.Close()) }()
	must(c.t, r.SkipEntries(c.partial.KeptEntries()))

	b := new(Batch)
	staging := c.log.ResumeSnapshot(b, c.partial, s.Position(), s.State.ConfState)
	for chunk := 0; !staging.HasEnded() && (chunk == 0 || proceed(chunk)); chunk++ {
		data, last, err := r.ReadChunk(chunkBytes)
		must(c.t, err)
		must(c.t, staging.AddChunk(b, data, last))
		must(c.t, c.kv.Commit(b, false))
		c.bytes += len(data)
		b = new(Batch)
	}

	if staging.IsComplete() {
		commitAppend(c.t, c.kv, c.log, newSnapshotAppendMsg(s), true)
	}
	return staging.IsComplete()
}

func (c *copyReceiver) wantContent(want []byte) {
	c.t.Helper()
	if got := snapshotBytes(c.t, c.kv); !bytes.Equal(got, want) {
		c.t.Fatalf("installed replica = %.2000q, want %.2000q", got, want)
	}
	if l := openLog(c.t, c.kv, 0); l.lastIndex != l.appliedState.AppliedIndex {
		c.t.Fatalf("installed log ends at %d, want %d", l.lastIndex, l.appliedState.AppliedIndex)
	}
}

func snapshotBytes(t rapid.TB, kv KV) []byte {
	_, chunks := readSnapshotChunks(t, kv, 16<<10)
	return slices.Concat(chunks...)
}

func allChunks(int) bool { return true }

// truncateKeeping truncates l as compaction does, which keeps the entries of packs.
func truncateKeeping(t rapid.TB, l *Log, to raftcore.Index, entries RetainedEntries) {
	s := l.AppliedState().Clone()
	s.ClusterVersion = raftcore.Version10
	s.LastTruncated = raftcore.Position{Index: to, Term: 3}

	b := new(Batch)
	l.PutAppliedStateKeepingEntries(b, s, entries)
	must(t, l.kv.Commit(b, true))
}

// Each leader has applied, truncated and compacted the same log differently, and may delete entries
// during its transfer.
func TestResumedCopyEqualsItsSource(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c := newCopyReceiver(t)
		for leaders := rapid.IntRange(0, 4).Draw(t, "earlier leaders"); ; leaders-- {
			applied := rapid.Uint64Range(2, 30).Draw(t, "applied")
			l := createLogForSnapshot(t, NewMem(), 32, applied, 0, 100)

			truncated := raftcore.Index(rapid.Uint64Range(2, applied).Draw(t, "truncated"))
			var held, released RetainedEntries
			for i := raftcore.Index(2); i <= truncated; i++ {
				if rapid.Bool().Draw(t, "is a pack") {
					held.StillNeeded = append(held.StillNeeded, i)
					released.NoLongerNeeded = []DeadEntry{{Index: i}}
				}
			}

			truncateKeeping(t, l, truncated, held)
			want := snapshotBytes(t, l.kv)
			deleteAt, stopAt := rapid.IntRange(1, 30).Draw(t, "deletion"), rapid.IntRange(1, 30).Draw(t, "stop")
			installed := c.transfer(l.kv, rapid.IntRange(30, 400).Draw(t, "chunk bytes"), func(chunk int) bool {
				if leaders > 0 && chunk == deleteAt {
					truncateKeeping(t, l, min(truncated+3, raftcore.Index(applied)), released)
				}
				return leaders == 0 || chunk < stopAt
			})

			if installed || leaders == 0 {
				c.wantContent(want)
				return
			}
			if rapid.Bool().Draw(t, "restart") {
				c.restart()
			}
		}
	})
}

func TestResumedCopySendsEntriesOnce(t *testing.T) {
	l := createLogForSnapshot(t, NewMem(), 101, 101, 0, 10_000)
	c := newCopyReceiver(t)
	for range 2 {
		c.transfer(l.kv, 10_000, func(chunk int) bool { return chunk < 40 })
		c.restart()
	}

	if !c.transfer(l.kv, 10_000, allChunks) || c.bytes > 1_030_000 {
		t.Fatalf("three transfers sent %d bytes, want an installed copy after about 1,000,000", c.bytes)
	}
}

// collectingKV is the part of the engine that checkTransferPinsNoSegment needs.
type collectingKV interface {
	KV
	CollectGarbage(proceed func(bytes int) bool) error
	DeleteDroppedSegments() error
	Journal() *journal.Journal
}

func checkTransferPinsNoSegment(t *testing.T, kv collectingKV) {
	l := createLogForSnapshot(t, kv, 10, 10, 0, 1000)
	largeKey := string(stateMachineKey(l.KeyGeneration(), 99))
	for i := range 100 {
		storetest.CommitKeyValues(t, kv, true, fmt.Sprintf("k%03d", i), strings.Repeat("x", 2000))
		if i == 50 {
			storetest.CommitKeyValues(t, kv, true, largeKey, strings.Repeat("old", 1000))
		}
	}

	want, before := snapshotBytes(t, kv), kv.Journal().Bytes()
	c := newCopyReceiver(t)
	c.transfer(kv, 100, func(chunk int) bool {
		if chunk > 1 {
			return true
		}

		b := new(Batch)
		b.DeleteRange([]byte("k"), []byte("l"))
		b.Set([]byte(largeKey), []byte("new"))
		must(t, kv.Commit(b, true))
		for range 4 {
			must(t, kv.CollectGarbage(func(int) bool { return true }))
		}

		must(t, kv.DeleteDroppedSegments())
		if after := kv.Journal().Bytes(); after > before/5 {
			t.Errorf("the journal has %d of %d bytes during the transfer, want at most a fifth", after, before)
		}
		return true
	})

	c.wantContent(want)
}

// A compacted partition gets a newer snapshot in place of a long replay that only this leader can serve.
func TestResumableSnapshotShrinksBacklog(t *testing.T) {
	l := createLogForSnapshot(t, NewMem(), 56, 38, 0, 1<<20)
	truncateKeeping(t, l, 2, RetainedEntries{StillNeeded: []raftcore.Index{2}})

	c := newCopyReceiver(t)
	installed := c.transfer(l.kv, 1<<20, func(int) bool {
		l.appliedState.AppliedIndex = 56
		truncateKeeping(t, l, 2, RetainedEntries{})
		return true
	})

	if installed || !c.transfer(l.kv, 1<<20, allChunks) || c.bytes > 56<<20 {
		t.Fatalf("first snapshot installed: %t, %d bytes sent, want the second after 55 MiB", installed, c.bytes)
	}
}

func TestResumableSnapshotReportsLostEntry(t *testing.T) {
	l := createLogForSnapshot(t, NewMem(), 10, 10, 0, 10)
	b := new(Batch)
	b.Delete(l.entryKeyAt(5))
	must(t, l.kv.Commit(b, true))

	s, err := OpenSnapshot(storetest.ViewOf(t, l.kv), testGroup)
	must(t, err)
	if _, _, err := NewResumableSnapshot(s, l.kv.View).ReadChunk(1 << 10); !errors.Is(err, ErrEntryMissing) {
		t.Fatalf("ReadChunk() = %v, want ErrEntryMissing", err)
	}
}

// Any data that is accepted as a complete snapshot gives a log without gaps.
func FuzzResumeSnapshot(f *testing.F) {
	l := createLogForSnapshot(f, NewMem(), 9, 8, 0, 5)
	truncateKeeping(f, l, 5, RetainedEntries{StillNeeded: []raftcore.Index{2, 4}})
	s, err := OpenSnapshot(storetest.ViewOf(f, l.kv), testGroup)
	must(f, err)
	valid, _, err := NewResumableSnapshot(s, l.kv.View).ReadChunk(1 << 10)
	must(f, err)
	f.Add(valid)

	f.Fuzz(func(t *testing.T, data []byte) {
		c, b := newCopyReceiver(t), new(Batch)
		staging := c.log.ResumeSnapshot(b, c.partial, s.Position(), s.State.ConfState)
		if err := staging.AddChunk(b, data, true); err != nil && !errors.Is(err, ErrInvalidSnapshot) {
			t.Fatalf("AddChunk() = %v, want nil or ErrInvalidSnapshot", err)
		}
		if !staging.IsComplete() {
			return
		}

		c.log.Append(b, newSnapshotAppendMsg(s))
		must(t, c.kv.Commit(b, true))
		installed := openLog(t, c.kv, 0)
		_, err := installed.Entries(uint64(installed.appliedState.LastTruncated.Index)+1, 9, 1<<30)
		must(t, err)
	})
}

func FuzzDecodeEntrySet(f *testing.F) {
	f.Add([]byte{2, 5, 1, 1})
	f.Fuzz(func(t *testing.T, data []byte) {
		var pairs []uint64
		for v, n := binary.Uvarint(data); n > 0; v, n = binary.Uvarint(data) {
			pairs, data = append(pairs, v), data[n:]
		}

		if s, err := decodeEntrySet(pairs); err == nil && !slices.Equal(s.encode(), pairs) {
			t.Fatalf("encode(decodeEntrySet(%v)) = %v, want the input", pairs, s.encode())
		}
	})
}

package store

import (
	"bytes"
	"io"
	"log"
	"testing"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	"github.com/multiraftd/multiraftd/raftcore"
)

var discardLogger = log.New(io.Discard, "", 0)

// logComparisonFixture applies the same operations to a Log and, as a reference, to
// raft.MemoryStorage.
type logComparisonFixture struct {
	kv           *crashableKV
	log          *Log
	reference    *raft.MemoryStorage
	term         uint64
	appliedIndex uint64
}

func newLogComparisonFixture(t *rapid.T, kv *crashableKV, cacheBytes int) *logComparisonFixture {
	bootstrapGroup(t, kv)
	p := &logComparisonFixture{
		kv:           kv,
		log:          openLog(t, kv, cacheBytes),
		reference:    raft.NewMemoryStorage(),
		term:         1,
		appliedIndex: 1,
	}
	must(t, p.reference.ApplySnapshot(&raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{
		Index: new(uint64(1)), Term: new(uint64(1)), ConfState: &raftpb.ConfState{Voters: []uint64{1, 2, 3}},
	}}))
	return p
}

func (p *logComparisonFixture) firstAndLastIndex() (first, last uint64) {
	first, _ = p.reference.FirstIndex()
	last, _ = p.reference.LastIndex()
	return first, last
}

// appendRandomEntries adds entries at a random unapplied index, either extending the log or
// overwriting its tail.
func (p *logComparisonFixture) appendRandomEntries(t *rapid.T) {
	_, last := p.firstAndLastIndex()
	at := rapid.Uint64Range(p.appliedIndex+1, last+1).Draw(t, "at")
	p.term += rapid.Uint64Range(0, 2).Draw(t, "newer")
	var ents []*raftpb.Entry

	for i := range rapid.Uint64Range(1, 6).Draw(t, "entries") {
		var data []byte // etcd/raft's own empty entries have nil data
		if n := rapid.IntRange(0, 600).Draw(t, "bytes"); n > 0 {
			data = bytes.Repeat([]byte{byte(at + i)}, n)
		}
		ents = append(ents, newEntry(at+i, p.term, data))
	}

	commitAppend(t, p.kv, p.log, newStorageAppendMsg(ents...), true)
	must(t, p.reference.Append(ents))
}

func (p *logComparisonFixture) advanceAppliedIndex(t *rapid.T) {
	_, last := p.firstAndLastIndex()
	p.appliedIndex = rapid.Uint64Range(p.appliedIndex, last).Draw(t, "applied")
	commitAppliedState(t, p.kv, p.log, func(s *State) { s.AppliedIndex = raftcore.Index(p.appliedIndex) })
}

func (p *logComparisonFixture) truncate(t *rapid.T) {
	first, _ := p.firstAndLastIndex()
	if first > p.appliedIndex {
		t.Skip("nothing is applied that could be truncated: another step instead")
	}

	at := rapid.Uint64Range(first, p.appliedIndex).Draw(t, "truncated")
	term, err := p.reference.Term(at)
	must(t, err)
	commitAppliedState(t, p.kv, p.log, func(s *State) {
		s.LastTruncated = raftcore.Position{Index: raftcore.Index(at), Term: term}
	})
	must(t, p.reference.Compact(at))
}

// reopen reopens the log, sometimes after a crash. It fsyncs first, because a crash could otherwise
// undo a truncation that the reference storage has applied.
func (p *logComparisonFixture) reopen(t *rapid.T, cacheBytes int) {
	must(t, p.kv.Commit(new(Batch), true))
	if rapid.IntRange(0, 4).Draw(t, "luck") == 0 {
		p.kv = p.kv.crash(t)
	}
	p.log = openLog(t, p.kv, cacheBytes)
	p.log.SetCacheBudget(NewCacheBudget(rapid.SampledFrom([]int{300, 2000, 1 << 20}).Draw(t, "recentBytes")))
}

func (p *logComparisonFixture) evictCache(t *rapid.T) {
	p.log.EvictCacheUpTo(raftcore.Index(rapid.Uint64Range(0, p.appliedIndex).Draw(t, "held")))
}

func (p *logComparisonFixture) compareWithReference(t *rapid.T) {
	first, last := p.firstAndLastIndex()
	if f, _ := p.log.FirstIndex(); f != first {
		t.Fatalf("FirstIndex() = %d, want %d", f, first)
	}
	if l, _ := p.log.LastIndex(); l != last {
		t.Fatalf("LastIndex() = %d, want %d", l, last)
	}

	for i := first - min(first, 2); i <= last+1; i++ {
		got, err := p.log.Term(i)
		want, wantErr := p.reference.Term(i)
		if got != want || err != wantErr {
			t.Fatalf("Term(%d) = %d, %v, want %d, %v", i, got, err, want, wantErr)
		}
	}

	p.compareEntries(t, first, last)
}

func (p *logComparisonFixture) compareEntries(t *rapid.T, first, last uint64) {
	if last < first {
		return
	}

	lo := rapid.Uint64Range(first-1, last).Draw(t, "lo")
	hi := rapid.Uint64Range(lo+1, last+1).Draw(t, "hi")
	maxSize := rapid.Uint64Range(0, 4000).Draw(t, "maxSize")
	got, err := p.log.Entries(lo, hi, maxSize)
	want, wantErr := p.reference.Entries(lo, hi, maxSize)
	if err != wantErr || len(got) != len(want) {
		t.Fatalf("Entries(%d, %d, %d) = %d entries, %v, want %d, %v",
			lo, hi, maxSize, len(got), err, len(want), wantErr)
	}

	for i := range got {
		if !proto.Equal(got[i], want[i]) {
			t.Fatalf("Entries() at index %d = %v, want %v", lo+uint64(i), got[i], want[i])
		}
	}
}

func TestLogMatchesMemoryStorage(t *testing.T) {
	forEachKV(t, func(t *testing.T, open func(rapid.TB) *crashableKV) {
		rapid.Check(t, func(t *rapid.T) {
			cacheBytes := rapid.SampledFrom([]int{0, 700, 5000, 1 << 20}).Draw(t, "cacheBytes")
			p := newLogComparisonFixture(t, open(t), cacheBytes)
			t.Repeat(map[string]func(*rapid.T){
				"append":   p.appendRandomEntries,
				"again":    p.appendRandomEntries,
				"apply":    p.advanceAppliedIndex,
				"truncate": p.truncate,
				"letGo":    p.evictCache,
				"reopen":   func(t *rapid.T) { p.reopen(t, cacheBytes) },
				"":         p.compareWithReference,
			})
			must(t, p.kv.Close())
		})
	})
}

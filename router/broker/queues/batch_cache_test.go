package queues

import (
	"context"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/share"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/test/testkit"
)

const jobsPerBatch = 100

// batchedLog is an endless partition of batches with jobsPerBatch records.
type batchedLog struct {
	Logs
	summary   partition.Summary
	compacted raftcore.Offset // an offset that compaction has removed, if the revision is not 0
	isAborted bool
	reads     int
}

func (l *batchedLog) Read(
	_ context.Context, _ *dispatch.ReplicaHandle, from raftcore.Offset, _ int, committedOnly bool,
) (partition.Chunk, func(), error) {
	l.reads++
	base := from / jobsPerBatch * jobsPerBatch
	c := partition.Chunk{Next: base + jobsPerBatch, Compaction: l.summary.CompactionState}
	if from < l.summary.LogStart {
		return partition.Chunk{}, func() {}, &partition.OutOfRangeError{Offset: from}
	}
	if l.isAborted && committedOnly {
		return c, func() {}, nil
	}

	var records []recordbatch.Record
	for o := base; o < c.Next; o++ {
		if l.summary.Revision == 0 || o != l.compacted {
			records = append(records, recordbatch.Record{Offset: int64(o), Value: make([]byte, 100)})
		}
	}

	batch, err := recordbatch.EncodeWithOffsets(nil, recordbatch.None, records)
	c.Batches = [][]byte{batch}
	return c, func() { clear(batch) }, err
}

func (l *batchedLog) Summary(context.Context, *dispatch.ReplicaHandle) (partition.Summary, error) {
	return l.summary, nil
}

func (l *batchedLog) ShouldEndRead(time.Time) bool { return false }

type cacheFixture struct {
	t       *testing.T
	log     *batchedLog
	service *Service
	target  target
}

func newCacheFixture(t *testing.T, responseBufferBytes int) *cacheFixture {
	log := new(batchedLog)
	service := &Service{logs: log, batches: newBatchCache(responseBufferBytes)}
	return &cacheFixture{t, log, service, target{group: new(metadata.ShareGroup)}}
}

// delivers reports whether a fetch returns the job at an offset.
func (f *cacheFixture) delivers(g raftcore.GroupID, o raftcore.Offset) bool {
	f.t.Helper()
	c, err := f.service.collect(f.t.Context(), &dispatch.ReplicaHandle{Group: g}, &f.target, share.Source{},
		[]share.Delivery{{Span: share.SpanOf(o), Attempt: 1}}, 1<<20, true)
	if err != nil {
		f.t.Fatal(err)
	}

	records, err := decodeAll(c.Batches)
	if err != nil || len(records) > 1 || len(records) == 1 && records[0].Offset != int64(o) {
		f.t.Fatalf("fetch of offset %d = %v, %v, want at most that record", o, records, err)
	}
	return len(records) == 1
}

// New jobs and retries come from different batches.
func TestBatchCacheReadsEachBatchOnce(t *testing.T) {
	t.Parallel()
	f := newCacheFixture(t, 0)
	for o := range raftcore.Offset(3 * jobsPerBatch) {
		if !f.delivers(1, o/3) || !f.delivers(1, jobsPerBatch+o) {
			t.Fatalf("fetches %d delivered no job, want one each", o)
		}
	}

	if f.log.reads != 4 {
		t.Errorf("reads for the jobs of 4 batches = %d, want 4", f.log.reads)
	}
}

func TestBatchCacheOmitsDeletedRecords(t *testing.T) {
	t.Parallel()
	for name, deleteJob := range map[string]func(*cacheFixture){
		"truncation": func(f *cacheFixture) { f.log.summary.LogStart = 6 },
		"compaction": func(f *cacheFixture) { f.log.summary.Revision, f.log.compacted = 1, 5 },
		"isolation":  func(f *cacheFixture) { f.target.subscription.Settings.ReadCommitted = true },
	} {
		f := newCacheFixture(t, 0)
		f.log.isAborted = name == "isolation"
		if !f.delivers(1, 0) || !f.delivers(1, 5) || f.log.reads != 1 {
			t.Fatalf("%s: two fetches made %d reads, want both jobs from one read", name, f.log.reads)
		}

		deleteJob(f)
		for range 2 { // the first fetch may fill the cache again
			if f.delivers(1, 5) {
				t.Errorf("%s: a fetch delivered the deleted job, want none", name)
			}
		}
		if got := f.delivers(1, 6); got == f.log.isAborted {
			t.Errorf("%s: delivery of the next job = %v, want %v", name, got, !got)
		}
	}
}

func TestBatchCacheLimitsMemory(t *testing.T) {
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		const bytesMax, partitions = 40_000, 10 // three batches fit
		f := newCacheFixture(t, 2*bytesMax)
		for o := range raftcore.Offset(2) {
			for g := range raftcore.GroupID(partitions) {
				f.delivers(g, o)
			}
		}

		cache := f.service.batches
		if cache.bytes > bytesMax || f.log.reads != 2*partitions-3 {
			t.Errorf("cache has %d bytes after %d reads, want at most %d after %d",
				cache.bytes, f.log.reads, bytesMax, 2*partitions-3)
		}

		testkit.AdvanceClock(t, cachedBatchIdleMax+time.Second)
		cache.removeIdle()
		if cache.bytes != 0 || len(cache.batches) != 0 {
			t.Errorf("idle cache has %d bytes of %d partitions, want none", cache.bytes, len(cache.batches))
		}
	})
}

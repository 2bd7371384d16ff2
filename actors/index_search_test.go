package actors

import (
	"testing"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/share"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

type viewCountingKV struct {
	store.KV
	views int
}

func (k *viewCountingKV) View() (store.View, error) {
	k.views++
	return k.KV.View()
}

// searchFixture is a partition leader with two records, appended at 0 and 500 ms. Its background
// jobs run only in finishSearch.
type searchFixture struct {
	*fixture
	counted viewCountingKV
	jobs    queueDispatcher
}

func newSearchFixture(t *testing.T) *searchFixture {
	f := new(searchFixture)
	f.fixture = newPartitionFixture(t, func(c *ReplicaConfig) {
		f.counted.KV = c.Log
		c.Log = &f.counted
		c.Background = f.jobs.Schedule
		c.VersionGate = NewVersionGate(raftcore.LatestSupportedVersion, nil)
	})

	f.electAsLeader()
	f.commitPayload(encodeTestBatch(1))
	f.nowMillis = 500
	f.commitPayload(encodeTestBatch(1))

	f.nowMillis = 1400
	f.counted.views = 0
	return f
}

func (f *searchFixture) finishSearch() {
	f.t.Helper()
	if f.counted.views != 0 || len(f.jobs.queue) != 1 {
		f.t.Fatalf("the actor opened %d views and started %d jobs, want 0 and 1", f.counted.views, len(f.jobs.queue))
	}

	f.jobs.runOne()
	f.ackUntilIdle(f.runUntilIdle())
}

func (f *searchFixture) setRetention(millis int64) {
	f.queueForReplica(&SetRetention{Retention: partition.Retention{Millis: millis}})
	f.tickWithFollowerAcks(3 * testRetentionCheckTicks)
}

func TestRetentionSearchesInBackground(t *testing.T) {
	f := newSearchFixture(t)
	f.setRetention(1000)
	f.commitPayload(encodeTestBatch(1))

	f.finishSearch()
	if start := f.status().LogStart; start != 1 {
		t.Errorf("log start after the search = %d, want 1", start)
	}
}

func TestRetentionDiscardsOutdatedSearch(t *testing.T) {
	f := newSearchFixture(t)
	f.setRetention(1000)
	f.setRetention(60_000)

	f.finishSearch()
	if start := f.status().LogStart; start != 0 {
		t.Errorf("log start after retention was raised during a search = %d, want 0", start)
	}
}

func TestQueueStartSearchesInBackground(t *testing.T) {
	f := newSearchFixture(t)
	var got share.Description
	var gotErr error
	f.queueForReplica(&ShareRequest{
		Subscription: share.Subscription{ID: 7, Epoch: 1, StartOffset: -1, StartMillis: f.NowMillis() - 1000},
		Request:      &share.Describe{Reply: func(d share.Description, err error) { got, gotErr = d, err }},
	})
	f.runUntilIdle()

	f.finishSearch()
	if got.Start != 1 || gotErr != nil {
		t.Errorf("Describe = start %d, %v, want start 1", got.Start, gotErr)
	}
}

// Each job submits the next one before it ends, so all of them would run at once without a limit.
func TestSearchQueueLimitsConcurrency(t *testing.T) {
	const jobCount = 3 * concurrentSearchesMax
	var q SearchQueue
	var started, running, peak int

	var job func()
	job = func() {
		started++
		running++
		peak = max(peak, running)
		if started < jobCount {
			q.run(job)
		}
		running--
	}

	q.run(job)
	if started != jobCount || peak != concurrentSearchesMax || q.running != 0 {
		t.Errorf("%d jobs ran, %d at once, and %d slots stay taken, want %d, %d and 0",
			started, peak, q.running, jobCount, concurrentSearchesMax)
	}
}

package engine

import (
	"errors"
	"fmt"
	"testing"

	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/store/internal/storetest"
	"github.com/multiraftd/multiraftd/raftcore/store/journal"
)

// heldJobsFixture is a store whose background jobs wait until the test runs them.
type heldJobsFixture struct {
	*JournaledKV
	index    *recordingIndex
	jobs     []func()
	failures []error
}

func newHeldJobsFixture(t *testing.T) *heldJobsFixture {
	f := &heldJobsFixture{index: &recordingIndex{MemIndex: MemIndex{store.NewMem()}}}
	var err error
	f.JournaledKV, err = OpenJournaled(f.index, JournalOptions{
		SegmentDir:      journal.NewMemFS(),
		RunInBackground: func(job func()) { f.jobs = append(f.jobs, job) },
		OnFatal:         func(err error) { f.failures = append(f.failures, err) },
	})
	must(t, err)
	return f
}

// commitKeys commits about the given bytes of distinct keys.
func (f *heldJobsFixture) commitKeys(t *testing.T, bytes int) {
	for i := range bytes / 1000 {
		must(t, f.Commit(batchWithSet(fmt.Sprintf("k%0999d", i), ""), true))
	}
}

func TestCommitLeavesIndexToJob(t *testing.T) {
	f := newHeldJobsFixture(t)
	f.commitKeys(t, 2*indexBufferBytesMax)
	if len(f.index.commits) > 0 || len(f.jobs) != 1 {
		t.Fatalf("the commits made %d index writes and %d jobs, want 0 and 1", len(f.index.commits), len(f.jobs))
	}

	f.jobs[0]()
	if len(f.index.commits) == 0 {
		t.Error("the job did not write to the index")
	}
}

func TestViewIncludesQueuedCommits(t *testing.T) {
	f := newHeldJobsFixture(t)
	storetest.CommitKeyValues(t, f, false, "a", "1", "b", "2")
	deletion := new(store.Batch)
	deletion.DeleteRange([]byte("a"), []byte("c"))
	must(t, f.Commit(deletion, false))
	storetest.CommitKeyValues(t, f, false, "b", "3")

	storetest.WantDump(t, storetest.DumpAll(t, f), "b=3")
}

func TestIndexQueueIsBounded(t *testing.T) {
	f := newHeldJobsFixture(t)
	limit := queueStepsMax * f.stepBytes
	f.commitKeys(t, 2*limit+limit/2)
	if queued := len(f.JournaledKV.index.queue.encodedOps); queued > limit {
		t.Errorf("the queue holds %d bytes while no job runs, want at most %d", queued, limit)
	}
}

func TestIndexJobFailureFailsStore(t *testing.T) {
	f := newHeldJobsFixture(t)
	f.commitKeys(t, 2*indexBufferBytesMax)
	f.index.injectedErr = errors.New("broken")
	f.jobs[0]()

	if err := f.Commit(batchWithSet("a", "1"), true); !errors.Is(err, f.index.injectedErr) || len(f.failures) != 1 {
		t.Errorf("Commit() = %v after %d calls of OnFatal, want the injected error after 1", err, len(f.failures))
	}
}

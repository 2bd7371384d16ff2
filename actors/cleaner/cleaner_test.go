package cleaner

import (
	"errors"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

func TestCleanerCompactsOnlyWhenDue(t *testing.T) {
	t.Parallel()
	f := newFixture(t, BytesPerSecondDefault)
	due := f.newJob(2, "abab")
	tooYoung := f.newJob(3, "abab")
	tooYoung.Policy.MinLagMillis = 500
	tooYoung.Policy.HeadMillis = 4000
	f.deliver(due, tooYoung)
	if got := f.runAllCompactions(); !slices.Equal(got, []raftcore.GroupID{2}) {
		t.Errorf("compacted the groups %v, want only group 2", got)
	}

	f.wantJobFinished(due, 0)
	f.wantJobFinished(tooYoung, nowMillis+2000)
	f.wantCompactionCounts(1, 0)
	c := &f.counters
	if c.RecordsRemoved.Load() != 2 || c.BytesRead.Load() < 4*valueBytes || c.BytesWritten.Load()/valueBytes != 2 {
		t.Errorf("removed %d records, read %d bytes and wrote %d, want 2 of 4 records removed",
			c.RecordsRemoved.Load(), c.BytesRead.Load(), c.BytesWritten.Load())
	}
}

func TestCleanerOrdersJobsByUrgency(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name        string
		waitSeconds int
		want        []raftcore.GroupID
	}{
		{"overdue and then dirtiest", 0, []raftcore.GroupID{9, 4, 3, 2}},
		{"in order of arrival after a long wait", jobWaitMinutesMax * 60, []raftcore.GroupID{9, 2, 3, 4}},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := newFixture(t, BytesPerSecondDefault)
			f.deliver(f.newJob(2, "abc"), f.newJob(3, "a"), f.newJob(4, "abcdefg"))
			f.runAllCompactions()
			f.deliver(f.newJob(9, "a")) // keeps the cleaner busy while the other jobs wait

			quarterDirty := f.newJob(2, "a")
			halfDirty := f.newJob(3, "a")
			overdue := f.newJob(4, "a")
			overdue.Policy.MaxLagMillis = 0
			f.deliver(quarterDirty, halfDirty, overdue)
			f.cleaner.nowTicks += c.waitSeconds
			if got := f.runAllCompactions(); !slices.Equal(got, c.want) {
				t.Errorf("compacted the groups in the order %v, want %v", got, c.want)
			}
		})
	}
}

// The cleaner may exceed its write rate limit by at most one command. While it is idle, its token
// bucket must not accumulate more than one tick's worth of bytes.
func TestCleanerLimitsWriteRate(t *testing.T) {
	t.Parallel()
	const bytesPerSecond, commandBytesMax = 400, valueBytes + 200
	f := newFixture(t, bytesPerSecond)
	f.advanceSeconds(60)
	f.deliver(f.newJob(2, "abcdefghij"))

	for seconds := uint64(1); seconds <= 10*commandBytesMax/bytesPerSecond+1; seconds++ {
		f.applyProposals()
		if written := f.counters.BytesWritten.Load(); written > seconds*bytesPerSecond+commandBytesMax {
			t.Fatalf("cleaner wrote %d bytes in %d s, want at most %d bytes per second plus one command",
				written, seconds, bytesPerSecond)
		}
		f.advanceSeconds(1)
	}

	f.wantCompactionCounts(1, 0)
}

func TestCleanerFollowsChangedRate(t *testing.T) {
	t.Parallel()
	f := newFixture(t, 1)
	var rate atomic.Int64
	f.cleaner.cfg.Limits.ChangedBytesPerSecond = &rate
	f.deliver(f.newJob(2, "abcdefghij"))

	for wantPasses, bytesPerSecond := range []int64{0, BytesPerSecondDefault} {
		rate.Store(bytesPerSecond)
		for range 20 {
			f.applyProposals()
			f.advanceSeconds(1)
		}

		if got := f.counters.Passes.Load(); got != uint64(wantPasses) {
			t.Errorf("passes after 20 s with the changed rate %d = %d, want %d", bytesPerSecond, got, wantPasses)
		}
	}
}

func TestCleanerExportsBacklogMetrics(t *testing.T) {
	t.Parallel()
	f := newFixture(t, BytesPerSecondDefault)
	f.deliver(f.newJob(2, "a"))
	f.advanceSeconds(5)
	f.deliver(f.newJob(3, "a"))
	f.advanceSeconds(2)
	f.wantBacklogGauges(2, 7)
	f.runAllCompactions()
	f.advanceSeconds(1)
	f.wantBacklogGauges(0, 0)
}

func TestCleanerDropsCanceledJobs(t *testing.T) {
	t.Parallel()
	f := newFixture(t, BytesPerSecondDefault)
	running := f.newJob(2, "ab")
	waiting := f.newJob(3, "ab")
	next := f.newJob(4, "ab")
	f.deliver(running, waiting, next)

	lateResponse := f.applyProposal(f.takeProposal())
	running.Cancel()
	waiting.Cancel()
	f.advanceSeconds(2)
	f.wantBacklogGauges(1, 2)

	// A late response for the canceled job must not affect the job that is running now.
	f.deliver(lateResponse)
	if got := f.runAllCompactions(); !slices.Equal(got, []raftcore.GroupID{4}) {
		t.Errorf("compacted the groups %v, want only group 4", got)
	}
	f.wantCompactionCounts(1, 0)
}

func TestCleanerAbandonsJobThatCannotCommit(t *testing.T) {
	t.Parallel()
	f := newFixture(t, BytesPerSecondDefault)
	f.deliver(f.newJob(2, "ab"), f.newJob(3, "ab"))
	f.takeProposal()
	f.advanceSeconds(61)
	if got := f.runAllCompactions(); !slices.Equal(got, []raftcore.GroupID{3}) {
		t.Errorf("compacted the groups %v, want only group 3", got)
	}
	f.wantCompactionCounts(1, 1)
}

func TestCleanerRetriesRejectedCommand(t *testing.T) {
	t.Parallel()
	f := newFixture(t, BytesPerSecondDefault)
	job := f.newJob(2, "aba")
	f.deliver(job)
	f.takeProposal()
	f.advanceSeconds(1)
	f.deliver(&actors.CompactionStored{Job: job})
	f.runAllCompactions()
	f.wantCompactionCounts(1, 0)
	if removed := f.counters.RecordsRemoved.Load(); removed != 1 {
		t.Errorf("counted %d removed records, want 1", removed)
	}
}

// An interrupted compaction must not count as a failure or delay the next attempt. A compaction is
// interrupted when the partition applies a compaction command that an earlier leader proposed.
func TestCleanerFinishesInterruptedJob(t *testing.T) {
	t.Parallel()
	f := newFixture(t, BytesPerSecondDefault)
	job := f.newJob(2, "ab")
	f.deliver(job)
	f.applyProposal(f.takeProposal())
	f.advanceSeconds(1)
	f.deliver(&actors.CompactionStored{Job: job})
	f.wantJobFinished(job, 0)
	f.wantCompactionCounts(0, 0)
}

func TestCleanerContinuesAfterReadError(t *testing.T) {
	t.Parallel()
	for _, err := range []error{errors.New("injected error"), store.ErrDamaged} {
		f := newFixture(t, BytesPerSecondDefault)
		inPass := f.newJob(2, "ab")
		inPlanning := f.newJob(3, "ab")
		f.deliver(inPass)
		f.advanceSeconds(1)
		f.viewErr = err
		f.applyProposals()
		f.deliver(inPlanning)
		f.wantJobFinished(inPass, nowMillis+1000+retryDelayMillis)
		f.wantJobFinished(inPlanning, nowMillis+retryDelayMillis)

		wantReports := 0
		if errors.Is(err, store.ErrDamaged) {
			wantReports = 2
		}
		if len(f.corruptions) != wantReports {
			t.Errorf("read error %q caused %d corruption reports, want %d", err, len(f.corruptions), wantReports)
		}

		f.viewErr = nil
		f.deliver(f.newJob(2, ""))
		f.runAllCompactions()
		f.wantCompactionCounts(1, 2)
	}
}

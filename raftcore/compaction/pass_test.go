package compaction

import (
	"errors"
	"math"
	"testing"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore/transaction"
)

// compactImmediatelyPolicy is a policy that compacts even the newest records. Any uncompacted
// record makes a compaction pass due.
var compactImmediatelyPolicy = Policy{Enabled: true, DeleteRetentionMillis: 1000, MaxLagMillis: math.MaxInt64}

func TestCompactionKeepsLatestAndKeylessRecords(t *testing.T) {
	t.Parallel()
	f := newFixture(t, Limits{})
	f.appendKeyValues("a", "1", "-", "x", "", "1", "b", "1")
	f.appendKeyValues("a", "2", "-", "-", "", "2")
	f.compact(compactImmediatelyPolicy)
	f.expectRecords("1:=x 3:b=1 4:a=2 5:= 6:=2")
}

// A tombstone's retention period starts when a compaction pass first processes the tombstone, not
// when the tombstone was appended.
func TestTombstoneRetentionStartsWhenCompacted(t *testing.T) {
	t.Parallel()
	f := newFixture(t, Limits{})
	f.appendKeyValues("a", "1", "a", "-", "b", "1")
	f.nowMillis += 5000
	f.compact(compactImmediatelyPolicy)
	f.nowMillis += compactImmediatelyPolicy.DeleteRetentionMillis - 1
	f.compact(compactImmediatelyPolicy)
	f.expectRecords("1:a= 2:b=1")
	f.nowMillis++
	f.compact(compactImmediatelyPolicy)
	f.expectRecords("2:b=1")
	if s := f.machine.Summary(); s.PurgedEnd != 2 || s.LogStart != 0 || f.machine.HasTombstonesToExpire() {
		t.Fatalf("summary after the tombstone expired = %+v, want PurgedEnd 2, LogStart 0 and no tombstones", s)
	}
}

func TestLastRecordStaysEvenIfExpiredTombstone(t *testing.T) {
	t.Parallel()
	f := newFixture(t, Limits{})
	f.appendKeyValues("a", "1", "a", "-")
	f.compact(compactImmediatelyPolicy)
	f.nowMillis += 5000
	if n := f.compact(compactImmediatelyPolicy); n != 0 {
		t.Fatalf("compaction ran %d passes for an expired tombstone at the log end, want 0", n)
	}

	f.expectRecords("1:a=")
	f.appendKeyValues("b", "1")
	f.compact(compactImmediatelyPolicy)
	f.expectRecords("2:b=1")
}

func TestRecordYoungerThanMinLagSupersedesNothing(t *testing.T) {
	t.Parallel()
	f := newFixture(t, Limits{})
	p := compactImmediatelyPolicy
	p.MinLagMillis = 100
	f.appendKeyValues("a", "1", "a", "2")
	f.nowMillis += 100
	f.appendKeyValues("a", "3")
	f.nowMillis += 99
	f.compact(p)
	f.expectRecords("1:a=2 2:a=3")
}

func TestCompactionStopsMidBatchWhenKeyMapFull(t *testing.T) {
	t.Parallel()
	f := newFixture(t, Limits{KeyMapBytes: 1})
	f.appendKeyValues("a", "1", "b", "1", "a", "2", "b", "2")
	if n := f.compact(compactImmediatelyPolicy); n != 4 {
		t.Fatalf("compaction with a one-key map took %d passes, want 4", n)
	}
	f.expectRecords("2:a=2 3:b=2")
}

func TestCompactionStopsAfterConcurrentCompaction(t *testing.T) {
	t.Parallel()
	f := newFixture(t, Limits{})
	f.appendKeyValues("a", "1", "a", "2")
	pass := f.startPass(compactImmediatelyPolicy)
	f.compact(compactImmediatelyPolicy)
	f.withSource(func(s *Source) {
		if _, err := pass.Step(s, 1); !errors.Is(err, ErrConcurrentCompaction) {
			t.Fatalf("Step() after another pass finished = %v, want ErrConcurrentCompaction", err)
		}
	})
}

// If an earlier leader's compaction command is applied after a new leader has computed its first
// commands, none of the new commands may take effect. In this test, the two leaders split the
// records into packs (Raft entries of compacted records) at different offsets, so their commands
// must not be mixed.
func TestOldLeaderCompactionInvalidatesNewCommands(t *testing.T) {
	t.Parallel()
	f := newFixture(t, Limits{})
	for _, key := range []string{"a", "b", "c"} {
		f.appendKeyValues(key, "1")
	}

	firstCommands := func(l Limits) (commands []Command) {
		f.limits = l
		for pass := f.startPass(compactImmediatelyPolicy); len(commands) == 0; {
			f.withSource(func(s *Source) { commands = must(pass.Step(s, 8)).Commands })
		}
		return commands
	}

	earlier := firstCommands(Limits{PackBytes: 200})
	later := firstCommands(Limits{PackBytes: 100})
	for _, c := range append(earlier[:1], later...) {
		f.appendAndApplyEntry(encodeCommand(c.Payload))
	}
	f.expectRecords("0:a=1 1:b=1 2:c=1")
}

func TestUndeleteRestartsTombstoneRetention(t *testing.T) {
	t.Parallel()
	f := newFixture(t, Limits{})
	p := compactImmediatelyPolicy
	f.appendKeyValues("a", "-", "b", "1")
	f.compact(p)
	f.nowMillis += 5000
	p.UndeletedMillis = f.nowMillis
	f.compact(p)
	f.expectRecords("0:a= 1:b=1")
	f.nowMillis += p.DeleteRetentionMillis
	f.compact(p)
	f.expectRecords("1:b=1")
}

func TestCompactionDueByAgeOrDirtyRatio(t *testing.T) {
	t.Parallel()
	f := newFixture(t, Limits{})
	p := Policy{Enabled: true, MaxLagMillis: 10_000, DirtyRatioMin: 0.5, HeadMillis: 1000, HeadBytes: 1 << 20}
	expectDue := func(afterMillis int64, want bool) {
		t.Helper()
		f.nowMillis += afterMillis
		if plan := f.plan(p); plan.Due != want || !want && plan.RecheckAtMillis <= f.nowMillis {
			t.Fatalf("compaction plan at %d ms = %+v, want Due %v, and a later recheck if not due",
				f.nowMillis, plan, want)
		}
	}

	f.appendKeyValues("a", "1", "b", "1", "c", "1", "d", "1")
	expectDue(1499, false)
	expectDue(1, true)
	f.compact(p)

	// The uncompacted bytes stay below DirtyRatioMin, so only MaxLagMillis makes a pass due.
	f.appendKeyValues("a", "2")
	expectDue(9999, false)
	expectDue(1, true)
}

// A compaction pass must finish even if no batch is left at the end of its range. To set this up,
// an earlier pass removes an aborted batch and its abort marker from the end of the log, and is
// then abandoned.
func TestCompactionFinishesWithNoBatchAtLogEnd(t *testing.T) {
	t.Parallel()
	f := newFixture(t, Limits{})
	p := &modelProducer{transactionCount: 1}
	f.appendKeyValues("a", "1")

	aborted := must(recordbatch.Encode(nil, p.Producer, []recordbatch.Record{{Key: []byte("a")}}))
	recordbatch.SetTransactional(aborted, true)
	f.appendAndApplyEntry(p.transactionCommand(transaction.NotEnded), aborted,
		p.transactionCommand(transaction.Aborted))
	for abandoned := f.startPass(compactImmediatelyPolicy); f.machine.Summary().PackedEnd == 0; {
		f.runCompactionStep(abandoned, func() {})
	}

	pass := f.startPass(compactImmediatelyPolicy)
	for steps := 0; !pass.Finished() && steps < 10; steps++ {
		f.runCompactionStep(pass, func() {})
	}

	if s := f.machine.Summary(); s.CleanEnd != 3 {
		t.Errorf("summary after compaction with no batch at the log end = %+v, want CleanEnd 3", s)
	}
}

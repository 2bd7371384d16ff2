package actors

import (
	"errors"
	"slices"
	"testing"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/compaction"
	"github.com/multiraftd/multiraftd/raftcore/partition"
)

// newUnconfirmedSettingsFixture returns a leader whose only record has expired, but which has not
// yet confirmed its retention settings. requestIDs records the leader's AskSettings calls.
func newUnconfirmedSettingsFixture(t *testing.T) (r *fixture, requestIDs *[]uint64) {
	requestIDs = new([]uint64)
	r = newPartitionFixture(t, func(c *ReplicaConfig) {
		c.Retention = partition.Retention{Millis: 1000}
		c.AskSettings = func(q uint64) { *requestIDs = append(*requestIDs, q) }
	})
	r.electAsLeader()
	r.commitPayload(encodeTestBatch(1))
	r.tickWithFollowerAcks(3 * testRetentionCheckTicks)
	if len(*requestIDs) > 0 {
		t.Fatalf("AskSettings calls before any record expired = %v, want none", *requestIDs)
	}

	r.nowMillis = 10_000
	return r, requestIDs
}

func (r *fixture) wantLogStart(what string, start int64) {
	r.t.Helper()
	if got := r.status().LogStart; int64(got) != start {
		r.t.Errorf("%s: log start %d, want %d", what, got, start)
	}
}

func TestSettingsConfirmedBeforeRetentionDeletes(t *testing.T) {
	r, questions := newUnconfirmedSettingsFixture(t)
	r.tickWithFollowerAcks(5 * testRetentionCheckTicks)
	r.wantLogStart("before the settings are confirmed", 0)
	if !slices.Equal(*questions, []uint64{1}) {
		t.Errorf("AskSettings request IDs = %v, want [1]", *questions)
	}

	r.queueForReplica(&SetRetention{Retention: partition.Retention{Millis: 20_000}},
		&RetentionSettingsConfirmed{RequestID: 1})
	r.tickWithFollowerAcks(5 * testRetentionCheckTicks)
	r.wantLogStart("after retention was extended", 0)
	r.nowMillis = 30_000
	r.tickWithFollowerAcks(2 * testRetentionCheckTicks)
	r.wantLogStart("after the extended retention expired", 1)
	if len(*questions) != 1 {
		t.Errorf("AskSettings request IDs = %v, want only 1 request per term", *questions)
	}
}

func TestSettingsStaleResponseIsIgnored(t *testing.T) {
	r, questions := newUnconfirmedSettingsFixture(t)
	r.tickWithFollowerAcks(2 * testRetentionCheckTicks)
	end := &readErrorRecorder{err: errNoReplyYet}
	r.queueForReplica(&RecheckRetentionSettings{Reply: end}, &RetentionSettingsConfirmed{RequestID: 1})
	r.tickWithFollowerAcks(5 * testRetentionCheckTicks)
	r.wantLogStart("after a stale confirmation", 0)
	if end.err != nil || !slices.Equal(*questions, []uint64{1, 2}) {
		t.Errorf("RecheckRetentionSettings = %v with AskSettings request IDs %v, want nil and [1 2]",
			end.err, *questions)
	}

	r.queueForReplica(&RetentionSettingsConfirmed{RequestID: 2})
	r.ackUntilIdle(r.runUntilIdle())
	r.wantLogStart("immediately after the confirmation", 1)
}

// The reply to RecheckRetentionSettings must wait for a truncation in flight, because the
// truncation may delete records that the new settings would keep.
func TestSettingsRecheckWaitsForTruncation(t *testing.T) {
	r, _ := newUnconfirmedSettingsFixture(t)
	r.tickWithFollowerAcks(2 * testRetentionCheckTicks)
	r.queueForReplica(&RetentionSettingsConfirmed{RequestID: 1})
	out := r.runUntilIdle() // the messages that replicate the truncation; not acknowledged yet
	end := &readErrorRecorder{err: errNoReplyYet}
	r.queueForReplica(&RecheckRetentionSettings{Reply: end})
	out = append(out, r.runUntilIdle()...)
	r.wantLogStart("truncation in progress", 0)
	if !r.replicaActor.partition.retention.truncationInFlight || !errors.Is(end.err, errNoReplyYet) {
		t.Fatalf("truncation in flight = %v, RecheckRetentionSettings = %v, want true and no reply yet",
			r.replicaActor.partition.retention.truncationInFlight, end.err)
	}

	r.ackUntilIdle(out)
	r.tickWithFollowerAcks(1)
	r.wantLogStart("after the truncation committed", 1)
	if end.err != nil {
		t.Errorf("RecheckRetentionSettings after the truncation = %v, want nil", end.err)
	}
}

// A compaction must pause while the leader rechecks its topic settings, and must be canceled only
// if the settings have changed. This matters because MirrorMaker periodically resends unchanged
// settings.
func TestSettingsRecheckPausesCompaction(t *testing.T) {
	for _, changed := range []bool{false, true} {
		var requestID uint64
		var job *CompactionJob
		r := newPartitionFixture(t, func(c *ReplicaConfig) {
			c.VersionGate = NewVersionGate(raftcore.LatestSupportedVersion, nil)
			c.Compaction = compaction.Policy{Enabled: true}
			c.AskSettings = func(id uint64) { requestID = id }
			c.Compact = func(j *CompactionJob) { job = j }
		})

		r.electAsLeader()
		r.commitPayload(encodeTestBatch(1))
		r.tickWithFollowerAcks(testRetentionCheckTicks)
		if job == nil {
			t.Fatal("the leader created no compaction job")
		}

		before := r.counters.Proposals.Load()
		r.queueForReplica(&ProposeCompaction{Job: job, Payloads: []partition.Command{{Kind: partition.KindTruncation}}})
		r.queueForReplica(&RecheckRetentionSettings{Reply: &readErrorRecorder{}})
		r.ackUntilIdle(r.runUntilIdle())
		if r.counters.Proposals.Load() != before || job.Canceled() {
			t.Fatal("compaction was proposed or canceled during a settings recheck, want it paused")
		}
		if changed {
			r.queueForReplica(&SetRetention{})
		}

		r.queueForReplica(&RetentionSettingsConfirmed{RequestID: requestID})
		r.runUntilIdle()
		if proposed := r.counters.Proposals.Load() > before; proposed == changed || job.Canceled() != changed {
			t.Errorf("settings changed = %v: compaction proposed = %v, canceled = %v, want %v, %v",
				changed, proposed, job.Canceled(), !changed, changed)
		}
	}
}

var errNoReplyYet = errors.New("there is no answer yet")

func TestSettingsRecheckRequiresLeader(t *testing.T) {
	r := newPartitionFixture(t, func(*ReplicaConfig) {})
	r.dispatcher.runUntilIdle()
	r.replicateFromNode2(5, encodeTestEntry(1, encodeTestBatch(1)))
	end := &readErrorRecorder{}
	r.queueForReplica(&RecheckRetentionSettings{Reply: end})
	r.runUntilIdle()
	var elsewhere *NotLeaderError
	if !errors.As(end.err, &elsewhere) || elsewhere.Leader != 2 {
		t.Errorf("RecheckRetentionSettings on a follower = %v, want NotLeaderError with leader 2", end.err)
	}
}

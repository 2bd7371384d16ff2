package actors

import (
	"errors"
	"slices"
	"testing"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

const testRetentionCheckTicks = 5

// newPartitionFixture returns a fixture whose state machine is a real partition.
func newPartitionFixture(t *testing.T, configure func(*ReplicaConfig)) *fixture {
	t.Helper()
	return newFixtureWith(t, nil, func(c *ReplicaConfig) {
		c.OpenMachine = func(v store.View, prefix []byte) (Machine, error) {
			return partition.Open(v, prefix, partition.Limits{})
		}
		c.RetentionTicks = testRetentionCheckTicks
		configure(c)
	})
}

func encodeTestBatch(records int) []byte {
	b, err := recordbatch.Encode(nil, recordbatch.None, make([]recordbatch.Record, records))
	if err != nil {
		panic(err)
	}
	return b
}

// encodeTestEntry encodes payloads as the content of an entry.
func encodeTestEntry(millis int64, payloads ...[]byte) []byte {
	e := raftcore.Entry{Version: raftcore.OldestRunningVersion, Time: millis, Payloads: payloads}
	return e.AppendTo(nil)
}

// commitPayload commits one payload through the leader and returns the index of its entry.
func (r *fixture) commitPayload(payload []byte) raftcore.Index {
	r.t.Helper()
	res := &proposalResult{t: r.t}
	r.queueForReplica(&Propose{Payload: payload, Reply: res})
	r.ackUntilIdle(r.runUntilIdle())
	if !res.completed || res.Err != nil || res.Outcome.Verdict != raftcore.Accepted {
		r.t.Fatalf("proposal = %+v, want Accepted", res)
	}
	return res.EntryPosition.Index
}

// ackUntilIdle makes node 2 respond to appends and heartbeats until the replica sends no more.
func (r *fixture) ackUntilIdle(out []sentMessage) {
	for len(out) > 0 {
		for _, s := range out {
			switch {
			case s.to != 2:
			case s.env.Type == raftv1.MessageType_MESSAGE_TYPE_APPEND:
				r.queueForReplica(newAppendAck(s.env))
			case s.env.Type == raftv1.MessageType_MESSAGE_TYPE_HEARTBEAT:
				r.queueForReplica(newInboundMessages(2, &raftv1.Envelope{
					Type:    raftv1.MessageType_MESSAGE_TYPE_HEARTBEAT_RESPONSE,
					Term:    s.env.Term,
					Context: s.env.Context,
				}))
			}
		}
		out = r.runUntilIdle()
	}
}

// tickWithFollowerAcks advances time, with node 2 responding after each tick.
func (r *fixture) tickWithFollowerAcks(ticks int) {
	for range ticks {
		r.ticks.addTick()
		r.queueForReplica(ticksPending{})
		r.ackUntilIdle(r.runUntilIdle())
	}
}

// storedLog returns the indexes of the stored entries and the stored applied state.
func (r *fixture) storedLog() (entries []raftcore.Index, st store.State) {
	r.t.Helper()
	v, err := r.kv.View()
	if err != nil {
		r.t.Fatal(err)
	}

	st, err = store.LoadAppliedState(v, testGroupID, 1)
	if err != nil {
		r.t.Fatal(err)
	}

	for i := raftcore.Index(1); i <= r.status().Last; i++ {
		if _, _, err := store.ReadEntryData(v, testGroupID, 1, i); err == nil {
			entries = append(entries, i)
		} else if !errors.Is(err, store.ErrNotFound) {
			r.t.Fatalf("ReadEntryData(%d) = %v, want nil or ErrNotFound", i, err)
		}
	}

	if err := v.Close(); err != nil {
		r.t.Fatal(err)
	}
	return entries, st
}

func TestRetentionTruncatesExpiredRecords(t *testing.T) {
	r := newPartitionFixture(t, func(c *ReplicaConfig) { c.Retention = partition.Retention{Millis: 1000} })
	r.electAsLeader()
	r.commitPayload(encodeTestBatch(2))
	second := r.commitPayload(encodeTestBatch(3))
	r.nowMillis = 500

	third := r.commitPayload(encodeTestBatch(4))
	r.tickWithFollowerAcks(3 * testRetentionCheckTicks)
	if n := r.counters.Truncations.Load(); n != 0 || r.status().LogStart != 0 {
		t.Fatalf("before any record expired: %d truncations, log start %d, want 0 and 0", n, r.status().LogStart)
	}

	r.nowMillis = 1400
	r.tickWithFollowerAcks(3 * testRetentionCheckTicks)
	if n := r.counters.Truncations.Load(); n != 1 {
		t.Fatalf("%d truncations after 2 batches expired, want 1", n)
	}

	if s := r.status(); s.LogStart != 5 || s.HighWatermark != 9 || s.FirstIndex != second+1 ||
		s.Bytes != int64(len(encodeTestBatch(4))) {
		t.Fatalf("status after 2 batches expired = %+v, want offsets [5, 9), first index %d and only the "+
			"third batch's bytes", s, second+1)
	}

	entries, st := r.storedLog()
	if entries[0] != third || st.LastTruncated.Index != second || st.LastTruncated.Term != r.status().Term {
		t.Fatalf("stored entries = %v, last truncated = %+v, want entries from %d, and index %d in the current term",
			entries, st.LastTruncated, third, second)
	}

	r.nowMillis = 10_000
	r.tickWithFollowerAcks(3 * testRetentionCheckTicks)
	if s := r.status(); s.LogStart != 9 || s.Bytes != 0 || r.counters.Truncations.Load() != 2 {
		t.Fatalf("after all records expired: status %+v, %d truncations, want log start 9, 0 bytes and 2 truncations",
			s, r.counters.Truncations.Load())
	}
}

// Raft entries that hold only rejected batches must be truncated, even if no record expires. A
// rejected batch still takes up space in the Raft log, so a producer that retries one forever could
// otherwise fill the disks.
func TestRetentionTruncatesRejectedBatches(t *testing.T) {
	r := newPartitionFixture(t, func(c *ReplicaConfig) { c.Retention = partition.Retention{Millis: 1000} })
	r.electAsLeader()
	unknown, err := recordbatch.Encode(nil, recordbatch.Producer{ID: 7, Sequence: 5}, make([]recordbatch.Record, 1))
	if err != nil {
		t.Fatal(err)
	}

	refuse := func() {
		for range 20 {
			res := &proposalResult{t: t}
			r.queueForReplica(&Propose{Payload: unknown, Reply: res})
			r.ackUntilIdle(r.runUntilIdle())
			if res.Outcome.Verdict != raftcore.UnknownProducer {
				t.Fatalf("batch from an unknown producer = %+v, want UnknownProducer", res)
			}
		}
	}

	refuse()
	r.tickWithFollowerAcks(10 * testRetentionCheckTicks)
	if entries, _ := r.storedLog(); len(entries) != 1 || r.counters.Truncations.Load() != 1 {
		t.Errorf("log of only rejected batches has entries %v after %d truncations, want 1 entry after 1",
			entries, r.counters.Truncations.Load())
	}

	refuse()
	first := r.commitPayload(encodeTestBatch(1))
	r.tickWithFollowerAcks(10 * testRetentionCheckTicks)
	if entries, _ := r.storedLog(); entries[0] != first || r.counters.Truncations.Load() != 2 {
		t.Errorf("log has entries %v after %d truncations, want it to start at the first record's entry %d after 2",
			entries, r.counters.Truncations.Load(), first)
	}
	if s := r.status(); s.LogStart != 0 || s.HighWatermark != 1 {
		t.Errorf("offsets after truncating rejected batches = [%d, %d), want [0, 1)", s.LogStart, s.HighWatermark)
	}
}

func TestRetentionPolicyUpdateTakesEffect(t *testing.T) {
	r := newPartitionFixture(t, func(*ReplicaConfig) {})
	r.electAsLeader()
	for range 4 {
		r.commitPayload(encodeTestBatch(1))
	}

	r.nowMillis = 1 << 40
	r.tickWithFollowerAcks(2 * testRetentionCheckTicks)
	if r.status().LogStart != 0 {
		t.Fatal("records were deleted despite unlimited retention")
	}

	r.queueForReplica(&SetRetention{Retention: partition.Retention{Bytes: int64(2 * len(encodeTestBatch(1)))}})
	r.tickWithFollowerAcks(2 * testRetentionCheckTicks)
	if s := r.status(); s.LogStart != 2 {
		t.Fatalf("log start after SetRetention(size of 2 batches) = %d, want 2", s.LogStart)
	}
}

func TestRetentionIsNotProposedByFollower(t *testing.T) {
	r := newPartitionFixture(t, func(c *ReplicaConfig) { c.Retention = partition.Retention{Millis: 1} })
	r.dispatcher.runUntilIdle()
	r.replicateFromNode2(5, encodeTestEntry(1, encodeTestBatch(1)), encodeTestEntry(2, encodeTestBatch(1)))
	r.nowMillis = 1 << 40

	for range 4 * testRetentionCheckTicks {
		r.ticks.addTick()
		r.queueForReplica(ticksPending{}, newInboundMessages(2, &raftv1.Envelope{
			Type:    raftv1.MessageType_MESSAGE_TYPE_APPEND,
			Term:    5,
			Index:   3,
			LogTerm: 5,
			Commit:  3,
		}))
		r.runUntilIdle()
	}

	if s := r.status(); s.Leader != 2 || s.LogStart != 0 || r.counters.Truncations.Load() != 0 {
		t.Fatalf("follower with expired records has status %+v and %d truncations, want leader 2, log start 0 and none",
			s, r.counters.Truncations.Load())
	}
}

// replicateFromNode2 delivers an append from node 2, which acts as the leader in the given term.
// The append stores the entries starting at index 2, and commits them.
func (r *fixture) replicateFromNode2(term uint64, entries ...[]byte) {
	app := &raftv1.Envelope{
		Type:    raftv1.MessageType_MESSAGE_TYPE_APPEND,
		Term:    term,
		Index:   1,
		LogTerm: 1,
		Commit:  1 + uint64(len(entries)),
	}

	for i, data := range entries {
		app.Entries = append(app.Entries, &raftv1.LogEntry{Term: term, Index: uint64(2 + i), Data: data})
	}

	r.queueForReplica(newInboundMessages(2, app))
	r.runUntilIdle()
}

// The log must not be truncated past Raft's own applied index. Raft scans the later entries before
// it campaigns, and panics if they are missing.
func TestTruncationWaitsForRaftAppliedIndex(t *testing.T) {
	r := newPartitionFixture(t, func(*ReplicaConfig) {})
	r.dispatcher.runUntilIdle()
	r.holdStateMachineWrites = true
	r.replicateFromNode2(5, encodeTestEntry(1, encodeTestBatch(1)), encodeTestEntry(2, encodeTestBatch(1)),
		encodeTestEntry(3,
			partition.Truncation{To: 1, Bytes: uint64(len(encodeTestBatch(1))), Discard: 2}.
				Command().AppendTo(nil)))
	if s := r.status(); s.LogStart != 1 || s.FirstIndex != 2 {
		t.Fatalf("with the state machine write blocked: log start %d, first index %d, want 1 and 2",
			s.LogStart, s.FirstIndex)
	}

	for range 30 {
		r.ticks.addTick()
		r.queueForReplica(ticksPending{})
		r.runUntilIdle()
	}

	if len(r.panics) > 0 || r.status().Failure != "" {
		t.Fatalf("campaign with a pending truncation caused panics %v and failure %q, want neither",
			r.panics, r.status().Failure)
	}
	if role := r.status().Role; role != raftcore.PreCandidate {
		t.Fatalf("role after 30 ticks without a leader = %v, want PreCandidate", role)
	}

	r.holdStateMachineWrites = false
	for _, w := range r.heldWrites {
		r.system.Root.Send(r.logWriterPID, w)
	}

	r.runUntilIdle()
	entries, st := r.storedLog()
	if r.status().FirstIndex != 3 || st.LastTruncated.Index != 2 || !slices.Equal(entries, []raftcore.Index{3, 4}) {
		t.Fatalf(
			"after the state machine write: first index %d, last truncated %+v, entries %v, want 3, index 2, [3 4]",
			r.status().FirstIndex, st.LastTruncated, entries)
	}
}

// A transfer has sent none of ten records when some of them are deleted.
func TestCopySkipsLargeDeletion(t *testing.T) {
	for deleted, wantFirst := range map[int]raftcore.Index{2: 2, 9: 11} {
		r := newPartitionFixture(t, func(*ReplicaConfig) {})
		r.dispatcher.runUntilIdle()
		r.replicateFromNode2(5, slices.Repeat([][]byte{encodeTestEntry(1, encodeTestBatch(1))}, 10)...)

		s := &outgoingSnapshot{source: &SnapshotSource{}}
		r.replicaActor.outgoingSnapshots.transfers = []*outgoingSnapshot{s}
		c := r.replicaActor.outgoingSnapshots.trackCopy(s.source.toReplica)

		deletion := partition.Truncation{
			To:      raftcore.Offset(deleted),
			Bytes:   uint64(deleted * len(encodeTestBatch(1))),
			Discard: raftcore.Index(deleted + 1),
		}.Command().AppendTo(nil)
		r.queueForReplica(newInboundMessages(2, &raftv1.Envelope{
			Type: raftv1.MessageType_MESSAGE_TYPE_APPEND, Term: 5, Index: 11, LogTerm: 5, Commit: 12,
			Entries: []*raftv1.LogEntry{{Term: 5, Index: 12, Data: encodeTestEntry(2, deletion)}},
		}))
		r.runUntilIdle()

		if got := r.status(); int(got.LogStart) != deleted || got.FirstIndex != wantFirst || c.Overruns != 0 {
			t.Errorf("log start %d, first index %d, %d overruns, want %d, %d and 0",
				got.LogStart, got.FirstIndex, c.Overruns, deleted, wantFirst)
		}
	}
}

func TestTruncationWaitsForSnapshotTransfer(t *testing.T) {
	for _, c := range []struct {
		name     string
		snapshot raftcore.Index
		level    SpaceLevel
		first    raftcore.Index
	}{
		{"no snapshot", 0, DiskSpaceEnough, 4},
		{"snapshot", 2, DiskSpaceEnough, 3},
		{"snapshot on a disk that is low", 2, DiskSpaceLow, 3},
		{"snapshot on a disk that is nearly full", 2, DiskSpaceCritical, 4},
		{"snapshot from further on", 5, DiskSpaceEnough, 4},
	} {
		t.Run(c.name, func(t *testing.T) {
			space := &Space{}
			space.Set(c.level)
			r := newPartitionFixture(t, func(cfg *ReplicaConfig) { cfg.Space = space })
			r.dispatcher.runUntilIdle()

			if c.snapshot != 0 {
				s := &outgoingSnapshot{source: &SnapshotSource{}}
				s.source.highestTruncatableIndex.Store(uint64(c.snapshot))
				r.replicaActor.outgoingSnapshots.transfers = []*outgoingSnapshot{s}
				r.replicaActor.outgoingSnapshots.trackCopy(s.source.toReplica)
			}

			r.replicateFromNode2(5, encodeTestEntry(1, encodeTestBatch(1)), encodeTestEntry(2, encodeTestBatch(1)),
				encodeTestEntry(3, encodeTestBatch(1)))
			app := &raftv1.Envelope{
				Type:    raftv1.MessageType_MESSAGE_TYPE_APPEND,
				Term:    5,
				Index:   4,
				LogTerm: 5,
				Commit:  5,
				Entries: []*raftv1.LogEntry{{
					Term:  5,
					Index: 5,
					Data: encodeTestEntry(4,
						partition.Truncation{
							To:      2,
							Bytes:   uint64(2 * len(encodeTestBatch(1))),
							Discard: 3,
						}.Command().AppendTo(nil)),
				}},
			}

			r.queueForReplica(newInboundMessages(2, app))
			r.runUntilIdle()
			if s := r.status(); s.LogStart != 2 || s.FirstIndex != c.first {
				t.Fatalf("after the truncation: log start %d, first index %d, want 2 and %d",
					s.LogStart, s.FirstIndex, c.first)
			}

			// The space limit for a copy depends on this count of the expired records in the log.
			want := int64(4-c.first) * int64(len(encodeTestBatch(1)))
			if got := r.replicaActor.log.DeadBytes(); got != want {
				t.Errorf("DeadBytes() = %d, want %d", got, want)
			}

			r.replicaActor.outgoingSnapshots.transfers = nil
			r.queueForReplica(loopIterationRequest{})
			r.runUntilIdle()
			if entries, _ := r.storedLog(); r.status().FirstIndex != 4 || entries[0] != 4 {
				t.Fatalf("with no snapshot in flight: first index %d, stored entries %v, want both to start at 4",
					r.status().FirstIndex, entries)
			}
		})
	}
}

func TestNearlyFullFollowerDropsLargeAppends(t *testing.T) {
	space := &Space{}
	r := newPartitionFixture(t, func(c *ReplicaConfig) { c.Space = space })
	r.dispatcher.runUntilIdle()
	small := encodeTestEntry(1, encodeTestBatch(1))
	large := encodeTestEntry(1, make([]byte, lowDiskAppendBytesMax))
	space.Set(DiskSpaceLow)
	r.replicateFromNode2(5, large)
	if last := r.status().Last; last != 2 {
		t.Fatalf("last index after a large append at DiskSpaceLow = %d, want 2", last)
	}

	space.Set(DiskSpaceCritical)
	third := func(data []byte) *InboundMessages {
		return newInboundMessages(2, &raftv1.Envelope{
			Type:    raftv1.MessageType_MESSAGE_TYPE_APPEND,
			Term:    5,
			Index:   2,
			LogTerm: 5,
			Commit:  2,
			Entries: []*raftv1.LogEntry{{Term: 5, Index: 3, Data: data}},
		})
	}

	r.queueForReplica(third(large))
	if out := r.runUntilIdle(); len(out) > 0 || r.status().Last != 2 || r.counters.AppendsDroppedForSpace.Load() != 1 {
		t.Fatalf("large append at DiskSpaceCritical: sent %v, last index %d, %d dropped, want no messages, 2, 1",
			out, r.status().Last, r.counters.AppendsDroppedForSpace.Load())
	}

	r.queueForReplica(third(small))
	requireOneMessage(t, r.runUntilIdle(), raftv1.MessageType_MESSAGE_TYPE_APPEND_RESPONSE, 2)
	if r.status().Last != 3 {
		t.Fatalf("last index after a small append at DiskSpaceCritical = %d, want 3", r.status().Last)
	}

	space.Set(DiskSpaceEnough)
	r.queueForReplica(newInboundMessages(2, &raftv1.Envelope{
		Type: raftv1.MessageType_MESSAGE_TYPE_APPEND, Term: 5, Index: 3, LogTerm: 5, Commit: 2,
		Entries: []*raftv1.LogEntry{{Term: 5, Index: 4, Data: large}},
	}))
	requireOneMessage(t, r.runUntilIdle(), raftv1.MessageType_MESSAGE_TYPE_APPEND_RESPONSE, 2)
	if r.status().Last != 4 || len(r.panics) > 0 {
		t.Fatalf("after disk space recovered: last index %d, panics %v, want 4 and none", r.status().Last, r.panics)
	}
}

func TestDiskStallTransfersLeadership(t *testing.T) {
	// Start the stall at a different tick in each run, to cover every point between two of Raft's
	// CheckQuorum checks.
	for phase := range 11 {
		r := newFixture(t, nil)
		r.electAsLeader()
		asked := 0
		pass := func(ticks int) {
			for range ticks {
				r.ticks.addTick()
				r.queueForReplica(ticksPending{})
				for _, s := range r.runUntilIdle() {
					switch s.env.Type {
					// Node 2 responds to every heartbeat. The leader sends none once its disk has
					// stalled.
					case raftv1.MessageType_MESSAGE_TYPE_HEARTBEAT:
						if s.to == 2 {
							r.queueForReplica(newInboundMessages(2, &raftv1.Envelope{
								Type: raftv1.MessageType_MESSAGE_TYPE_HEARTBEAT_RESPONSE,
								Term: s.env.Term,
							}))
						}
					case raftv1.MessageType_MESSAGE_TYPE_TIMEOUT_NOW:
						asked++
						if s.to != 2 {
							t.Fatalf("leader sent TimeoutNow to node %d, want node 2", s.to)
						}
					}
				}
			}
		}

		pass(phase)
		r.diskStalled = true
		ms, _ := newProposals(t, "a")
		r.queueForReplica(ms...)
		r.queueForReplica(newAppendAck(requireOneMessage(t, r.runUntilIdle(), raftv1.MessageType_MESSAGE_TYPE_APPEND,
			2)))
		r.runUntilIdle()
		pass(9)
		if asked > 0 || r.status().Stalled {
			t.Fatalf("phase %d: leader sent TimeoutNow or reported a stall before an election timeout passed", phase)
		}

		pass(3)
		if asked != 1 || r.counters.StallHandovers.Load() != 1 || !r.status().Stalled {
			t.Errorf(
				"phase %d: disk stall caused %d TimeoutNow, %d leader transfers, status %+v, want 1, 1 and Stalled",
				phase, asked, r.counters.StallHandovers.Load(), r.status())
		}
	}
}

// fixedTruncationMachine is a RecordStateMachine that reports a fixed truncation index.
type fixedTruncationMachine struct {
	payloadListMachine
	truncatedIndex raftcore.Index
}

func (m *fixedTruncationMachine) Bytes() int64              { return 0 }
func (m *fixedTruncationMachine) Discarded() raftcore.Index { return m.truncatedIndex }

func (m *fixedTruncationMachine) RaftLogOnlyTruncation(raftcore.Index) (partition.Truncation, bool) {
	return partition.Truncation{}, false
}

func TestOpenRejectsTruncationPastAppliedIndex(t *testing.T) {
	// The applied index of a new Raft group is 1. The replica must open if its log is truncated up
	// to entry 1, and must fail to open if it is truncated up to entry 2.
	for to, opens := range map[raftcore.Index]bool{1: true, 2: false} {
		r := newFixtureWith(t, nil, func(c *ReplicaConfig) {
			c.OpenMachine = func(store.View, []byte) (Machine, error) {
				return &fixedTruncationMachine{truncatedIndex: to}, nil
			}
		})

		r.runUntilIdle()
		if opens != (len(r.panics) == 0) {
			t.Errorf("opening a replica truncated to entry %d caused panics %v, want success = %t", to, r.panics, opens)
		}

		for _, reason := range r.panics {
			if err, _ := reason.(error); !errors.Is(err, store.ErrDamaged) {
				t.Errorf("opening the replica panicked with %v, want ErrDamaged", reason)
			}
		}
	}
}

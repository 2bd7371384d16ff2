package lag

import (
	"errors"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/store/diskbudget"
	"github.com/multiraftd/multiraftd/router/dispatch"
)

// QueriesPerRPCMax limits the lag queries in one MeasureLag call. The gRPC server accepts at most
// 8192 protobuf elements in such a request, and each query counts as five elements.
const QueriesPerRPCMax = 1500

// MeasureLocalReplicas evaluates lag queries against the replicas on this node.
func (mon *Monitor) MeasureLocalReplicas(req *multiraftv1.MeasureLagRequest) (*multiraftv1.MeasureLagResponse, error) {
	m := &lagQueryEvaluator{
		localNode:       mon.localNode,
		tracer:          mon.tracer,
		routingTable:    mon.localNode.Table(),
		now:             time.Now(),
		partitions:      map[raftcore.GroupID]*storedPartition{},
		searchBytesLeft: searchBytesPerCallMax,
	}

	resp := &multiraftv1.MeasureLagResponse{Answers: make([]*multiraftv1.LagAnswer, len(req.GetQuestions()))}
	if t := mon.localNode.Time(); t.Known {
		resp.NowMs = t.Millis
	}

	var err error
	for i, q := range req.GetQuestions() {
		resp.Answers[i], err = m.measure(q)
		if err != nil {
			break
		}
	}

	if m.storeView != nil {
		err = errors.Join(err, m.storeView.Close())
	}
	return resp, err
}

// lagQueryEvaluator evaluates the lag queries of one MeasureLag call. All queries share one read
// view of the store, which is opened only if some consumer has lag.
type lagQueryEvaluator struct {
	localNode    LocalNode
	tracer       actors.Tracer // nil disables tracing
	routingTable *dispatch.Table
	now          time.Time
	storeView    store.View
	// partitions saves two lookups per query. Thousands of finished groups can lag in one partition.
	partitions map[raftcore.GroupID]*storedPartition

	// searchBytesLeft is how many more bytes of Raft entries the queries may read while they skip
	// transaction markers and aborted records. It starts at searchBytesPerCallMax.
	searchBytesLeft int
}

func (m *lagQueryEvaluator) measure(q *multiraftv1.LagQuestion) (*multiraftv1.LagAnswer, error) {
	a := &multiraftv1.LagAnswer{}
	h, ok := m.routingTable.Replica(raftcore.GroupID(q.GetGroupId()))
	if !ok {
		return a, nil
	}
	if q.GetConsumerGroup() != "" && m.tracer != nil {
		consumerActivityOf(h).tracedAppends.recordCommit(m.tracer, q)
	}

	last := fetchPosition{}
	seen := false
	if q.GetMemberId() != "" {
		last, seen = consumerActivityOf(h).fetches.lookup(
			Fetcher{Member: q.GetMemberId(), Client: q.GetClientId(), Host: q.GetHost()}, m.now)
	}
	if seen {
		fetched := int64(last.latestFetchOffset)
		a.Fetched, a.FetchedMsAgo = &fetched, m.now.Sub(last.fetchedAt).Milliseconds()
		a.Throttled = last.fetcher.Throttling.isLimiting(m.now)
	}

	st := h.Status.Load()
	if st == nil || st.Failure != "" || st.Role != raftcore.Leader || st.AppliedTerm != st.Term {
		return a, nil
	}

	next := st.LogStart
	switch {
	case q.Committed != nil:
		next = raftcore.Offset(q.GetCommitted())
	case seen:
		next = last.initialFetchOffset
	}

	err := m.measureLagFromOffset(h, st, min(max(next, st.LogStart), st.HighWatermark), q, a)

	a.HeldBack = int64(st.HighWatermark) - a.GetEnd()
	if a.GetHeldBack() > 0 && a.GetNext() == a.GetEnd() {
		// A transaction begins in a partition with its first write, so no record has to be read.
		a.HeldBackTimeMs = st.OldestTransaction.GetTimeMs()
	}
	return a, err
}

// measureLagFromOffset measures the lag of a consumer group that will next read at the given
// offset. It sets these fields of the LagAnswer:
//
//   - End: the offset up to which a consumer can read.
//   - Next: the offset of the next record that a consumer would receive.
//   - TimeMs: the append time of that record.
func (m *lagQueryEvaluator) measureLagFromOffset(
	h *dispatch.ReplicaHandle, st *actors.Status, from raftcore.Offset, q *multiraftv1.LagQuestion,
	a *multiraftv1.LagAnswer,
) error {
	// Assume that the consumer group uses read_committed. The exception is a position past the last
	// stable offset, which only read_uncommitted can reach.
	committedOnly := from <= st.LastStable
	invisible := &consumerActivityOf(h).skippableOffsets
	next, end := from, st.HighWatermark
	if committedOnly {
		next = min(invisible.advancePastRange(from), st.LastStable)
		end = st.LastStable
	}

	a.End = new(int64(end))
	a.Next = int64(next)
	if next == end {
		return nil
	}

	p, err := m.openPartition(h.Group)
	if p == nil {
		return err
	}

	next, err = p.firstConsumableOffset(next, end, committedOnly, &m.searchBytesLeft)
	a.Next = int64(next)
	if committedOnly {
		invisible.add(from, next)
	}
	if err == nil && next < end && (q.Timed == nil || q.GetTimed() != int64(next)) {
		a.TimeMs, err = m.logAppendTime(p, next)
	}

	// Ignore a corrupt Raft entry, because an error would fail the lag queries of all other
	// partitions in the call. The storage layer has already reported the entry for repair.
	if errors.Is(err, store.ErrDamaged) {
		return nil
	}
	return err
}

// openPartition returns the stored partition of Raft group g, or nil if the partition has just been
// deleted.
func (m *lagQueryEvaluator) openPartition(g raftcore.GroupID) (p *storedPartition, err error) {
	if p := m.partitions[g]; p != nil {
		return p, nil
	}
	if m.storeView == nil {
		m.storeView, err = store.BackgroundView(m.localNode, diskbudget.Consumer)
		if err != nil {
			return nil, err
		}
	}

	generation, err := store.CurrentKeyGeneration(m.storeView, g)
	if errors.Is(err, store.ErrNoGroup) || errors.Is(err, store.ErrReplicaDeleted) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}

	p = &storedPartition{
		view:      m.storeView,
		keyPrefix: store.StateMachineKeyPrefix(g, generation),
		entries:   partition.NewEntrySource(m.storeView, g, generation),
	}
	m.partitions[g] = p
	return p, nil
}

// logAppendTime returns the log append time of the first record at or after offset o, in Unix
// milliseconds. If the record is so new that the key-value store does not have it yet,
// logAppendTime returns the current time.
func (m *lagQueryEvaluator) logAppendTime(p *storedPartition, o raftcore.Offset) (int64, error) {
	millis, ok, err := partition.AppendTimeAtOffset(p.view, p.keyPrefix, p.entries, o)
	if err != nil {
		return 0, err
	}
	if !ok {
		millis = m.localNode.Time().Millis
	}
	return millis, nil
}

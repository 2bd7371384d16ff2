package api

import (
	"context"
	"errors"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/router/dispatch"
)

// lagQuestionsMax bounds those of one call. With its names each is five elements, of which a small message may hold 8192 (transport/guard).
const lagQuestionsMax = 1500

// MeasureLag says what this node knows of partitions and of who reads them.
func (s *consumerService) MeasureLag(_ context.Context, req *multiraftv1.MeasureLagRequest) (*multiraftv1.MeasureLagResponse, error) {
	if err := s.enter(); err != nil {
		return nil, err
	}
	defer s.exit()
	if n := len(req.GetQuestions()); n > lagQuestionsMax {
		return nil, badField("questions", "the request has %d lag queries, which exceeds the limit of %d", n, lagQuestionsMax)
	}
	resp, err := s.measureHere(req)
	return resp, s.refused(err)
}

func (s *consumerService) measureHere(req *multiraftv1.MeasureLagRequest) (*multiraftv1.MeasureLagResponse, error) {
	m := &lagMeter{core: s.core, tracer: s.cfg.Tracing.Tracer, table: s.core.Table(), now: time.Now()}
	resp := &multiraftv1.MeasureLagResponse{Answers: make([]*multiraftv1.LagAnswer, len(req.GetQuestions()))}
	if t := s.core.Time(); t.Known {
		resp.NowMs = t.Millis
	}
	var err error
	for i, q := range req.GetQuestions() {
		if resp.Answers[i], err = m.answer(q); err != nil {
			break
		}
	}
	if m.view != nil {
		err = errors.Join(err, m.view.Close())
	}
	return resp, err
}

// lagMeter answers the questions of one call. Where a group has everything, it looks at boards alone; the store is opened for the first
// one that has not, and one image of it serves all.
type lagMeter struct {
	core   Backend
	tracer actors.Tracer // nil = nothing is traced
	table  *dispatch.Table
	now    time.Time
	view   store.View
}

func (m *lagMeter) answer(q *multiraftv1.LagQuestion) (*multiraftv1.LagAnswer, error) {
	a := &multiraftv1.LagAnswer{}
	h, ok := m.table.Hosted(raftcore.GroupID(q.GetGroupId()))
	if !ok {
		return a, nil
	}
	if q.GetConsumerGroup() != "" && m.tracer != nil {
		loadOf(h).journeys.settled(m.tracer, q)
	}
	last, seen := fetch{}, false
	if q.GetMemberId() != "" {
		last, seen = loadOf(h).fetches.of(Fetcher{Member: q.GetMemberId(), Client: q.GetClientId(), Host: q.GetHost()}, m.now)
	}
	if seen {
		fetched := int64(last.next)
		a.Fetched, a.FetchedMsAgo = &fetched, m.now.Sub(last.at).Milliseconds()
	}
	st := h.Board.Load()
	if st == nil || st.Failure != "" || st.Role != raftcore.Leader || st.AppliedTerm != st.Term {
		return a, nil
	}
	next := st.LogStart
	switch {
	case q.Committed != nil:
		next = raftcore.Offset(q.GetCommitted())
	case seen:
		next = last.first
	}
	next = min(max(next, st.LogStart), st.HighWatermark)
	end := int64(st.HighWatermark)
	a.End, a.Next = &end, int64(next)
	if next == st.HighWatermark || q.Timed != nil && q.GetTimed() == int64(next) {
		return a, nil
	}
	var err error
	a.TimeMs, err = m.storedAt(h.Group, next)
	return a, err
}

// storedAt returns when a record was stored; 0 when its partition has just been deleted. One that cannot be seen in the store yet was
// stored a moment ago.
func (m *lagMeter) storedAt(g raftcore.GroupID, o raftcore.Offset) (millis int64, err error) {
	if m.view == nil {
		if m.view, err = m.core.View(); err != nil {
			return 0, err
		}
	}
	generation, err := store.CurrentGeneration(m.view, g)
	if errors.Is(err, store.ErrNoGroup) || errors.Is(err, store.ErrTombstone) {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	millis, ok, err := partition.StoredAt(m.view, store.MachinePrefix(g, generation), o)
	if !ok && err == nil {
		millis = m.core.Time().Millis
	}
	return millis, err
}

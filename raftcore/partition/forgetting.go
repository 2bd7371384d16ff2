package partition

import (
	"encoding/binary"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// forgettingMagic begins a forgetting, as truncationMagic does a truncation.
const (
	forgettingMagic    = "mrforget\x01" // the last byte is the version
	forgettingBytesMax = len(forgettingMagic) + 2*binary.MaxVarintLen64
)

// Bounds of what forgetting costs at a time.
const (
	forgottenPerOrderMax = 1 << 16 // sessions that a leader looks at, in one turn
	sweptPerApplyMax     = 128     // sessions whose windows are looked at for each entry
)

// Forgetting is a payload that orders all replicas to forget producers by how long ago they have last written. Only the
// leader's replica makes them; no client can.
type Forgetting struct {
	Before raftcore.Offset // sessions whose latest batch is before it go
	Short  raftcore.Offset // those whose latest batch is before it remember that one only; at least Before
}

// AppendTo appends the encoding of f to dst.
func (f Forgetting) AppendTo(dst []byte) []byte {
	dst = append(dst, forgettingMagic...)
	dst = binary.AppendUvarint(dst, uint64(f.Before))
	return binary.AppendUvarint(dst, uint64(f.Short))
}

// decodeForgetting says whether a payload is a forgetting. One of another version is none.
func decodeForgetting(payload []byte) (Forgetting, bool) {
	if len(payload) < len(forgettingMagic) || len(payload) > forgettingBytesMax || string(payload[:len(forgettingMagic)]) != forgettingMagic {
		return Forgetting{}, false
	}
	f := fields{rest: payload[len(forgettingMagic):]}
	order := Forgetting{Before: raftcore.Offset(f.upTo(offsetMax)), Short: raftcore.Offset(f.upTo(offsetMax))}
	return order, f.done()
}

// IdleMillis is Limits.IdleMillis.
func (m *Machine) IdleMillis() int64 { return m.limits.IdleMillis }

// Forgetting returns what a leader has to propose so that there is room for more producers; false while there is enough.
// idle is where the high watermark was Limits.IdleMillis ago, or earlier: who has written since stays. Some more than must go
// do, so that it is not soon time again.
func (m *Machine) Forgetting(idle raftcore.Offset) (Forgetting, bool) {
	f := Forgetting{Before: m.bounds.forgotten, Short: m.bounds.short}
	oldest := m.sessions.first()
	if !m.bounds.version.Has(raftcore.FeatureProducerExpiry) || oldest == nil || oldest.last.offset < m.bounds.forgotten {
		return f, false // an earlier order is still being carried out
	}
	if m.sessions.len() > m.limits.Sessions || m.age(oldest) > sessionMillisMax+sessionMillisMax/slack {
		f.Before = m.forgettable(idle)
	}
	if f.Short = max(f.Short, f.Before); m.sessions.earlier.taken() > m.limits.Windows && m.sessions.unswept == 0 {
		f.Short = max(f.Short, idle)
	}
	return f, f != Forgetting{m.bounds.forgotten, m.bounds.short}
}

// forgettable returns the offset before which the sessions end that are to go: those that have expired, and the least recently
// used while there are too many, but none from idle on.
func (m *Machine) forgettable(idle raftcore.Offset) raftcore.Offset {
	before, s := m.bounds.forgotten, m.sessions.first()
	excess := m.sessions.len() - m.limits.Sessions + m.limits.Sessions/slack
	for n := 0; n < forgottenPerOrderMax && s != nil && s.last.offset < idle && (n < excess || m.age(s) > sessionMillisMax); n++ {
		before, s = s.last.offset+1, m.sessions.after(s)
	}
	return before
}

// age is for how long a producer has not written, by the log's clock.
func (m *Machine) age(s *session) int64 { return m.bounds.timeMillis - s.timeMillis }

// forget takes an order. It adds to those before it, of a deposed leader too; what no leader can have meant changes nothing.
// first is the high watermark before the entry.
func (m *Machine) forget(f Forgetting, first raftcore.Offset) raftcore.Outcome {
	b := &m.bounds
	switch {
	case f.Before > f.Short || f.Short > first:
		return raftcore.Outcome{Verdict: raftcore.Invalid, Offset: -1}
	case f.Before <= b.forgotten && f.Short <= b.short:
		return raftcore.Outcome{Verdict: raftcore.Duplicate, Offset: b.forgotten}
	}
	b.forgotten = max(b.forgotten, f.Before)
	if f.Short > b.short {
		b.short = f.Short
		m.sessions.shorten(f.Short)
	}
	return raftcore.Outcome{Verdict: raftcore.Accepted, Offset: b.forgotten}
}

// dropForgotten carries out what was ordered, for each entry more than it can add. A producer that writes again before its
// turn comes is not forgotten.
func (m *Machine) dropForgotten(payloads int, b *store.Batch) {
	for n := 0; n < expiredPerApplyMax+payloads; n++ {
		s := m.sessions.first()
		if s == nil || s.last.offset >= m.bounds.forgotten {
			break
		}
		m.dropFirst(b)
	}
	m.sessions.sweep(sweptPerApplyMax)
}

// Repeated returns a copy of an encoded batch that says that it was sent before, and was stored then at no smaller offset than
// since, if it was. The note stands where its base offset will be, which has no meaning before it is read.
func Repeated(payload []byte, since raftcore.Offset) []byte {
	marked := append([]byte(nil), payload...)
	recordbatch.SetBase(marked, ^int64(since), 0)
	return marked
}

// newcomer judges the first batch of a producer without a session.
func (m *Machine) newcomer(info *recordbatch.Info) raftcore.Outcome {
	o := raftcore.Outcome{Offset: -1, Count: uint32(info.Count)}
	switch {
	case !m.bounds.version.Has(raftcore.FeatureProducerExpiry):
	case info.BaseOffset < 0 && raftcore.Offset(^info.BaseOffset) < m.bounds.forgotten:
		o.Verdict = raftcore.UnknownProducer // it may have been stored, and forgotten since
	case m.sessions.len() >= m.limits.SessionsMost:
		o.Verdict, o.Value = raftcore.Refused, ErrTooManyProducers
	}
	return o
}

package partition

import (
	"encoding/binary"
	"errors"
	"math"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// RemoteState is the replicated progress of tiered storage. It is zero in a partition that was never
// tiered.
type RemoteState struct {
	// First and End are the offsets at which the first object that the partition ever committed
	// starts, and at which the last one ends. The records in [log start, End) are only in the bucket.
	First, End raftcore.Offset
	// bytesBeforeStart is the position of the oldest retained object in the count of all bytes that
	// the partition has appended.
	bytesBeforeStart uint64
	// Mark is the mark of the next sweep if its Millis is set, and otherwise that of the last sweep.
	Mark SweepMark
}

// SweepMark is the control command that records a partition's offsets for a later sweep of its
// objects. A sweep deletes only what was already garbage at an old mark, so that it cannot affect a
// read in progress or a lagging replica.
type SweepMark struct {
	LogStart, RemoteEnd raftcore.Offset
	Millis              int64 // the time of the mark, by the voters' clocks; 0 once it has been swept
}

// hasRemoteRange reports whether the log starts with records that are only in the bucket.
func (b *partitionState) hasRemoteRange() bool { return b.remote.End > b.logStart }

func (b *partitionState) remoteBytes() int64 {
	if !b.hasRemoteRange() {
		return 0
	}
	return int64(b.bytesBeforeLogStart - b.remote.bytesBeforeStart)
}

func (r *RemoteState) appendTo(dst []byte) []byte {
	for _, n := range [...]uint64{uint64(r.First), uint64(r.End), r.bytesBeforeStart} {
		dst = binary.AppendUvarint(dst, n)
	}
	return r.Mark.appendTo(dst)
}

func (f *varintFieldDecoder) readRemoteState(b *partitionState) RemoteState {
	r := RemoteState{
		First: f.offset(), End: f.offset(), bytesBeforeStart: f.uvarintAtMost(b.bytesBeforeLogStart),
		Mark: f.readSweepMark(),
	}
	f.malformed = f.malformed || r == RemoteState{} && f.formatVersion < stateFormat8 ||
		!b.clusterVersion.Has(raftcore.FeatureTieredStorage) ||
		r.First > r.End || r.End > b.highWatermark || r.Mark.LogStart > b.logStart || r.Mark.RemoteEnd > r.End
	return r
}

func (s SweepMark) appendTo(dst []byte) []byte {
	dst = binary.AppendUvarint(dst, uint64(s.LogStart))
	dst = binary.AppendUvarint(dst, uint64(s.RemoteEnd))
	return binary.AppendUvarint(dst, uint64(s.Millis))
}

func (f *varintFieldDecoder) readSweepMark() SweepMark {
	return SweepMark{LogStart: f.offset(), RemoteEnd: f.offset(), Millis: int64(f.uvarintAtMost(math.MaxInt64))}
}

// Command returns s as a command to propose. It requires raftcore.FeatureTieredStorage.
func (s SweepMark) Command() Command { return Command{Kind: KindSweepMark, Body: s.appendTo(nil)} }

func decodeSweepMark(body []byte) (SweepMark, bool) {
	f := varintFieldDecoder{unreadBytes: body}
	s := f.readSweepMark()
	return s, f.fullyDecoded()
}

func (m *StateMachine) applySweepMark(s SweepMark) raftcore.Outcome {
	if s.LogStart > m.state.logStart || s.RemoteEnd > m.state.remote.End {
		return raftcore.Outcome{Verdict: raftcore.Invalid, Offset: -1}
	}
	m.state.remote.Mark = s
	return raftcore.Outcome{Verdict: raftcore.Accepted, Offset: s.LogStart}
}

// Offload is the control command that records a verified object, and deletes its records from the
// disks of all replicas. The log start offset does not change.
type Offload struct {
	Object RemoteObject
	// Discard is the index of the last Raft entry that has no record after the object.
	Discard raftcore.Index
}

// ErrStaleOffload rejects an Offload whose object does not continue the remote part of the log.
var ErrStaleOffload = errors.New("partition: the object does not start at or before the first local record")

// Command returns o as a command to propose. It requires raftcore.FeatureTieredStorage.
func (o *Offload) Command() Command {
	body := binary.AppendUvarint(nil, uint64(o.Discard))
	return Command{Kind: KindOffload, Body: o.Object.appendTo(body)}
}

func decodeOffload(body []byte) (o Offload, ok bool) {
	f := varintFieldDecoder{unreadBytes: body}
	o.Discard = raftcore.Index(f.uvarint())
	o.Object, ok = decodeRemoteObject(f.unreadBytes)
	return o, ok && !f.malformed
}

// applyOffload accepts an object only if RemoteState.End <= From <= first local offset < To. An
// object that is unlisted although it starts before RemoteState.End can thus never be committed,
// which lets a sweep delete it.
func (m *StateMachine) applyOffload(o *Offload, entry entryContext, writes *store.Batch) raftcore.Outcome {
	b := &m.state
	from, to := o.Object.From, o.Object.To()
	switch first := b.firstIndexedOffset(); {
	case from < b.remote.End || from > first || to <= first || b.compaction.Revision > 0:
		return raftcore.Outcome{Verdict: raftcore.Refused, Offset: -1, Value: ErrStaleOffload}
	case to > min(entry.startOffset, b.lastStableOffset()) || o.Discard >= entry.index ||
		o.Object.endBytes < b.bytesBeforeLogStart || o.Object.endBytes > b.totalBytesWritten:
		return raftcore.Outcome{Verdict: raftcore.Invalid, Offset: -1}
	}

	if b.remote.End == 0 {
		b.remote.First = from
	}
	if !b.hasRemoteRange() {
		b.remote.bytesBeforeStart = b.bytesBeforeLogStart
	}

	writes.Set(remoteObjectKey(m.keyPrefix, to), o.Object.appendTo(nil))
	m.offsetIndexStart = to
	b.remote.End = to
	b.bytesBeforeLogStart = o.Object.endBytes
	b.lastDeletableRaftIndex = max(b.lastDeletableRaftIndex, o.Discard)
	return raftcore.Outcome{Verdict: raftcore.Accepted, Offset: to}
}

// truncateRemoteRecords advances the log start to an offset in the remote part of the log. The
// command may have been computed while that offset was still local, so only t.To is exact.
func (m *StateMachine) truncateRemoteRecords(t Truncation) raftcore.Outcome {
	b := &m.state
	if t.To < b.logStart {
		return raftcore.Outcome{Verdict: raftcore.Duplicate, Offset: b.logStart}
	}

	b.logStart = t.To
	b.remote.bytesBeforeStart = min(max(b.remote.bytesBeforeStart, t.Bytes), b.bytesBeforeLogStart)
	return raftcore.Outcome{Verdict: raftcore.Accepted, Offset: t.To}
}

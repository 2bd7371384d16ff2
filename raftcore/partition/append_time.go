package partition

import (
	"slices"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// OffsetAtAppendTime returns the offset of the first record that was appended at or after
// timestampMillis, by the Raft leader's clock. It returns the high watermark if there is none. If
// that record follows a gap in the offsets, as after compaction, the result may lie in the gap.
func OffsetAtAppendTime(
	v store.View, prefix []byte, src EntrySource, sections SectionSource, timestampMillis int64,
) (raftcore.Offset, error) {
	b, err := loadPartitionState(v, prefix)
	if err != nil {
		return 0, err
	}

	end, err := b.endOfBatchesBefore(v, prefix, src, timestampMillis)
	if err == nil && end < b.remote.End {
		return b.remoteOffsetAtAppendTime(v, prefix, sections, timestampMillis)
	}
	return end, err
}

// endOfBatchesBefore returns the offset after the last batch that was appended before millis, or
// the log start if there is none. In the remote part of the log, it rounds down to a whole object.
func (b *partitionState) endOfBatchesBefore(
	v store.View, prefix []byte, src EntrySource, millis int64,
) (raftcore.Offset, error) {
	end, err := b.searchIndexRows(v, prefix,
		func(r *offsetIndexRow, millis int64) bool { return r.logAppendTimeMillis >= millis }, millis)
	if err != nil || end > b.firstIndexedOffset() {
		return end, err
	}

	if b.hasRemoteRange() {
		return b.endOfObjectsBefore(v, prefix, millis)
	}

	end = b.logStart
	if !b.hasCompactedRange() {
		return end, nil
	}

	p, found, err := FindPack(v, prefix, b.logStart, func(p *Pack) bool {
		if p.LastAppendMillis < millis {
			end = p.EndOffset
		}
		return p.LastAppendMillis >= millis
	})
	if err != nil || !found || p.FirstAppendMillis >= millis {
		return end, err
	}

	batches, err := ReadPack(src, &p)
	for i := 0; i < len(batches) && batches[i].AppendTimeMillis < millis; i++ {
		end = max(end, batches[i].EndOffset())
	}
	return end, err
}

// HasTransactions reports whether the partition may hold transaction markers or aborted records. It
// reads no records, and only checks whether any transaction state is stored. That is enough,
// because a partition that has ever had a transaction always keeps the state of at least one.
func HasTransactions(v store.View, prefix []byte) (found bool, err error) {
	err = v.Scan(append(slices.Clone(prefix), transactionKeySpace), append(slices.Clone(prefix), transactionKeySpace+1),
		false, func(_, _ []byte) bool {
			found = true
			return false
		})
	return found, err
}

// AppendTimeAtOffset returns when the first record at or after the given offset was appended, by
// the Raft leader's clock. It returns false if there is no such record. For a remote record, the
// result is the append time of the first record in its section.
func AppendTimeAtOffset(
	v store.View, prefix []byte, src EntrySource, from raftcore.Offset,
) (millis int64, ok bool, err error) {
	b, err := loadPartitionState(v, prefix)
	if err != nil {
		return 0, false, err
	}
	return b.appendTimeAtOffset(v, prefix, src, max(from, b.logStart))
}

func (b *partitionState) appendTimeAtOffset(
	v store.View, prefix []byte, src EntrySource, from raftcore.Offset,
) (millis int64, ok bool, err error) {
	if from < b.compaction.PackedEnd {
		millis, ok, err = appendTimeInCompactedRange(v, prefix, src, from)
		if ok || err != nil {
			return millis, ok, err
		}
		from = b.compaction.PackedEnd
	}

	if from >= b.highWatermark {
		return 0, false, nil
	}
	if from < b.remote.End {
		o, err := remoteObjectAt(v, prefix, from)
		if err != nil {
			return 0, false, err
		}
		return o.Sections[o.sectionAt(from)].firstAppendMillis, true, nil
	}

	r, err := indexRowAt(v, prefix, from, b.highWatermark)
	return r.logAppendTimeMillis, err == nil, err
}

func appendTimeInCompactedRange(
	v store.View, prefix []byte, src EntrySource, from raftcore.Offset,
) (millis int64, ok bool, err error) {
	p, found, err := FindPack(v, prefix, from, nil)
	if err != nil || !found || from <= p.BaseOffset || p.FirstAppendMillis == p.LastAppendMillis {
		return p.FirstAppendMillis, found && err == nil, err
	}

	batches, err := ReadPack(src, &p)
	for i := range batches {
		if batches[i].EndOffset() > from {
			return batches[i].AppendTimeMillis, true, nil
		}
	}
	return 0, false, err
}

// LogTimeMillis returns the partition's log time: the latest leader clock in any applied entry.
func (m *StateMachine) LogTimeMillis() int64 { return m.state.logAppendTimeMillis }

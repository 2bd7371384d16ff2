package partition

import (
	"errors"
	"fmt"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// addRemoteBatches continues a read in the remote part of the log. If a section is unavailable, it
// ends a read that has made progress, and fails any other.
//
// A read that has made progress also ends before a section that does not fit, because the rest of that
// section would have to stay in memory until the next read.
func (f *readResultBuilder) addRemoteBatches(v store.View, prefix []byte, b *partitionState, opts *ReadOptions) error {
	o, err := remoteObjectAt(v, prefix, f.result.Next)
	if err != nil {
		return err
	}

	for i := o.sectionAt(f.result.Next); i < len(o.Sections) && !f.isFull(); i++ {
		if f.hasAddedOrSkippedBatch && o.Sections[i].Bytes > int64(f.bytesLeft) {
			f.noMoreBatches = true
			break
		}

		before := len(f.result.Batches)
		err := b.scanSection(opts.RemoteSections, o, i, func(batch *StoredBatch) bool {
			f.addRemoteBatch(batch, opts)
			return !f.isFull()
		})

		copyIfSmallPart(f.result.Batches[before:], int(o.Sections[i].Bytes))
		if err != nil && f.hasAddedOrSkippedBatch {
			f.noMoreBatches = true
		} else if err != nil {
			return err
		}

		f.noMoreBatches = f.noMoreBatches || f.bytesLeft <= 0
		if !f.isFull() && f.result.Next != o.Sections[i].End {
			cause := fmt.Errorf("section %d of the object %s ends too early", i, o.Name)
			return &RemoteError{f.result.Next, o.Sections[i].End, cause}
		}

		if f.result.Next == o.Sections[i].End {
			f.readAheadDepth = max(f.readAheadDepth, finishSection(opts.RemoteSections, o, i))
		}
	}

	if f.isFull() && f.readAheadDepth > 0 {
		return readAhead(v, prefix, opts.RemoteSections.(ReadAheadSource), f.result.Next, f.readAheadDepth)
	}
	return nil
}

// readAhead starts to load depth sections from the given offset on, in any number of objects.
func readAhead(v store.View, prefix []byte, source ReadAheadSource, from raftcore.Offset, depth int) error {
	left := depth
	return ScanRemoteObjects(v, prefix, from, func(o *RemoteObject) bool {
		for i := o.sectionAt(from); i < len(o.Sections); i++ {
			if left--; left < 0 || !source.ReadAhead(o, i, depth) {
				return false
			}
		}
		return left > 0
	})
}

func (f *readResultBuilder) addRemoteBatch(b *StoredBatch, opts *ReadOptions) {
	if b.EndOffset() <= f.result.Next {
		return
	}
	if f.hasAddedOrSkippedBatch && len(b.Data) > f.bytesLeft || f.endsBeforeLargeEntry(len(b.Data), true) {
		f.noMoreBatches = true
		return
	}

	b.IsAborted = b.IsAborted && opts.ReadCommitted
	if f.isOmitted(b) {
		f.skipBatch(b)
		return
	}

	f.sharesData = true
	f.addBatch(b)
	f.sharesData = false
}

// remoteOffsetAtAppendTime is OffsetAtAppendTime for a time that is not after any local record.
func (b *partitionState) remoteOffsetAtAppendTime(
	v store.View, prefix []byte, sections SectionSource, millis int64,
) (raftcore.Offset, error) {
	start, err := b.endOfObjectsBefore(v, prefix, millis)
	if err != nil || start == b.remote.End {
		return start, err
	}

	o, err := remoteObjectAt(v, prefix, start)
	if err != nil {
		return 0, err
	}

	i := o.sectionAt(start)
	for o.Sections[i].lastAppendMillis < millis {
		i++
	}

	end := max(start, o.sectionStart(i))
	if o.Sections[i].firstAppendMillis >= millis {
		return end, nil
	}

	err = b.searchSection(sections, o, i, func(batch *StoredBatch) bool {
		if batch.AppendTimeMillis < millis {
			end = batch.EndOffset()
		}
		return batch.AppendTimeMillis < millis
	})
	return end, err
}

// endOfObjectsBefore returns the end of the last object whose records were all appended before
// millis, or the log start if there is none.
func (b *partitionState) endOfObjectsBefore(v store.View, prefix []byte, millis int64) (raftcore.Offset, error) {
	return b.searchRemoteObjects(v, prefix, func(o *RemoteObject) bool { return o.lastAppendMillis() >= millis })
}

// remoteEpochEnd is LeaderEpochEndOffset for an epoch that is before that of any local record.
func (b *partitionState) remoteEpochEnd(
	v store.View, prefix []byte, epoch int32,
) (last uint64, end raftcore.Offset, err error) {
	end, err = b.searchRemoteObjects(v, prefix, func(o *RemoteObject) bool { return o.epochs[0].epoch > epoch })
	if err != nil || end == b.logStart {
		return 0, end, err
	}

	o, err := remoteObjectAt(v, prefix, end-1)
	if err != nil {
		return 0, 0, err
	}

	for _, e := range o.epochs {
		if e.epoch > epoch {
			end = e.offset
			break
		}
		last = uint64(e.epoch)
	}

	if end <= b.logStart {
		return 0, b.logStart, nil
	}
	return last, end, nil
}

// findInRemoteRecords returns the first remote record whose timestamp is at least millis.
func (s *timeSearch) findInRemoteRecords(millis int64) (found Timed, ok bool, err error) {
	for from := s.logStart; from < s.remote.End && !ok && err == nil; {
		var candidate *RemoteObject
		section := 0
		err = ScanRemoteObjects(s.view, s.keyPrefix, from, func(o *RemoteObject) bool {
			for section = o.sectionAt(from); section < len(o.Sections); section++ {
				if o.Sections[section].maxTimestamp >= millis {
					candidate = o
					return false
				}
			}
			return true
		})
		if err != nil || candidate == nil {
			return Timed{}, false, err
		}

		// The section has no match if its records with a late enough timestamp have been deleted.
		err = s.forEachRemoteRecord(candidate, section, millis, func(t Timed) bool {
			found, ok = t, t.TimeMillis >= millis
			return !ok
		})
		from = candidate.Sections[section].End
	}
	return found, ok, err
}

// maxRemoteTimestamp returns the largest timestamp of any remote record, or floor if that is larger.
func (s *timeSearch) maxRemoteTimestamp(floor int64) (int64, error) {
	if !s.hasRemoteRange() {
		return floor, nil
	}

	// The first section's maximum may belong to a deleted record, even if the log starts with it.
	var first *RemoteObject
	err := ScanRemoteObjects(s.view, s.keyPrefix, s.logStart, func(o *RemoteObject) bool {
		for i := o.sectionAt(s.logStart); i < len(o.Sections); i++ {
			if first == nil {
				first = o
			} else {
				floor = max(floor, o.Sections[i].maxTimestamp)
			}
		}
		return true
	})
	if err != nil || first == nil || first.Sections[first.sectionAt(s.logStart)].maxTimestamp <= floor {
		return floor, err
	}

	err = s.forEachRemoteRecord(first, first.sectionAt(s.logStart), floor, func(t Timed) bool {
		floor = max(floor, t.TimeMillis)
		return true
	})
	return floor, err
}

// forEachRemoteRecord is like forEachRecordOfIndexRow, but reads section i of o.
func (s *timeSearch) forEachRemoteRecord(o *RemoteObject, i int, millis int64, f func(Timed) bool) error {
	var batches []StoredBatch
	if err := s.searchSection(s.sections, o, i, func(b *StoredBatch) bool {
		batches = append(batches, *b)
		return true
	}); err != nil {
		return err
	}

	if err := s.forEachRecordInBatches(batches, millis, f); err != nil {
		// Replacing the replica would not help, so the error must not match ErrCorrupt.
		return &RemoteError{max(o.sectionStart(i), s.logStart), o.Sections[i].End, errors.New(err.Error())}
	}
	return nil
}

// RoundDownRemoteSearch returns the result of a search that had no SectionSource. If the search
// needed a section, the result is that section's first offset, which is at most one section early.
func RoundDownRemoteSearch(offset raftcore.Offset, err error) (raftcore.Offset, error) {
	if remote, ok := errors.AsType[*RemoteError](err); ok {
		return remote.Offset, nil
	}
	return offset, err
}

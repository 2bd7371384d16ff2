package partition

import (
	"fmt"
	"math"

	"github.com/multiraftd/multiraftd/internal/remoteformat"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/share"
)

// Matches reports whether data is the content of s.
func (s *Section) Matches(data []byte) bool {
	return int64(len(data)) == s.Bytes && remoteformat.Checksum(data) == s.Checksum
}

// appendSection appends a section with the given batches to dst, and describes it in o.
func (o *RemoteObject) appendSection(dst []byte, batches []StoredBatch) []byte {
	start := len(dst)
	last := &batches[len(batches)-1]
	s := Section{
		End:               last.EndOffset(),
		firstAppendMillis: batches[0].AppendTimeMillis, lastAppendMillis: last.AppendTimeMillis,
		maxTimestamp: math.MinInt64,
	}

	offset := o.sectionStart(len(o.Sections))
	dst = remoteformat.AppendSectionHeader(dst, len(batches))
	for i := range batches {
		b := &batches[i]
		if n := len(o.epochs); n == 0 || o.epochs[n-1].epoch != b.Info.LeaderEpoch {
			o.epochs = append(o.epochs, epochStart{b.Info.LeaderEpoch, offset})
		}
		if !b.Info.Control {
			s.maxTimestamp = max(s.maxTimestamp, b.Info.MaxTimestamp)
		}

		dst = remoteformat.Batch{IsAborted: b.IsAborted, AppendTimeMillis: b.AppendTimeMillis,
			Data: b.Data}.AppendTo(dst)
		offset = b.EndOffset()
	}

	s.Bytes = int64(len(dst) - start)
	s.Checksum = remoteformat.Checksum(dst[start:])
	o.Sections = append(o.Sections, s)
	return dst
}

// decodeSection calls each for the batches of a section until it returns false. Their data aliases
// the section. It returns false if the section is malformed.
func decodeSection(data []byte, each func(*StoredBatch) bool) bool {
	var b StoredBatch
	var err error
	return remoteformat.DecodeSection(data, func(encoded remoteformat.Batch) bool {
		b = StoredBatch{IsAborted: encoded.IsAborted, AppendTimeMillis: encoded.AppendTimeMillis, Data: encoded.Data}
		b.Info, err = recordbatch.ParseStoredHeader(b.Data)
		return err == nil && each(&b)
	}) && err == nil
}

// SectionSource provides the sections of remote objects. A function that is given a nil source
// returns a *RemoteError if it needs remote records.
type SectionSource interface {
	// Section returns the verified content of section i, which the caller does not modify. Its error
	// must not match ErrCorrupt or an error of package store: the replica is not at fault.
	Section(o *RemoteObject, i int) ([]byte, error)
}

// ReadAheadSource is a SectionSource that keeps sections in memory, and can load them in advance.
type ReadAheadSource interface {
	SectionSource
	// Finish reports that the caller no longer needs a section. It returns how many of the following sections
	// a sequential reader should pass to ReadAhead.
	Finish(o *RemoteObject, i int) (depth int)
	// ReadAhead starts to load a section, and returns false if it has no capacity for that.
	ReadAhead(o *RemoteObject, i, depth int) bool
}

// finishSection returns 0 unless source is a ReadAheadSource.
func finishSection(source SectionSource, o *RemoteObject, i int) (depth int) {
	if s, ok := source.(ReadAheadSource); ok {
		return s.Finish(o, i)
	}
	return 0
}

// RemoteError means that an operation needs a section of a remote object, and could not get it.
type RemoteError struct {
	// Offset is the first retained offset of the section. No search has its result before it.
	Offset raftcore.Offset
	End    raftcore.Offset // the offset after the section
	Err    error           // nil if there was no SectionSource
}

func (e *RemoteError) Error() string {
	if e.Err == nil {
		return fmt.Sprintf("the records from offset %d are in remote storage, which this node is not configured for",
			e.Offset)
	}
	return fmt.Sprintf("cannot read the records from offset %d from remote storage: %v", e.Offset, e.Err)
}

// Unwrap returns e.Err.
func (e *RemoteError) Unwrap() error { return e.Err }

var _ share.UnreadableError = (*RemoteError)(nil)

// UnreadableEnd implements share.UnreadableError.
func (e *RemoteError) UnreadableEnd() raftcore.Offset { return e.End }

// scanSection calls each for the retained batches of section i of o, until it returns false.
func (b *partitionState) scanSection(
	source SectionSource, o *RemoteObject, i int, each func(*StoredBatch) bool,
) error {
	failure := &RemoteError{Offset: max(o.sectionStart(i), b.logStart), End: o.Sections[i].End}
	if source == nil {
		return failure
	}

	data, err := source.Section(o, i)
	if err != nil {
		failure.Err = err
		return failure
	}

	if !decodeSection(data, func(s *StoredBatch) bool { return s.EndOffset() <= b.logStart || each(s) }) {
		failure.Err = fmt.Errorf("cannot decode section %d of the object %s", i, o.Name)
		return failure
	}
	return nil
}

// searchSection is scanSection for a caller that will not continue in the section.
func (b *partitionState) searchSection(
	source SectionSource, o *RemoteObject, i int, each func(*StoredBatch) bool,
) error {
	defer finishSection(source, o, i)
	return b.scanSection(source, o, i, each)
}

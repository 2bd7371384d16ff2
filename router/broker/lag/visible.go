package lag

import (
	"errors"
	"sync"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// These constants limit how much a lag query may read while it skips transaction markers and
// aborted records to find a consumer group's next record. Each query reads at least one Raft entry,
// even if other queries have used up the byte limit, so that it always makes progress.
const (
	searchReadsPerQueryMax = 256
	// searchBytesPerCallMax limits the bytes of Raft entries that all lag queries of one MeasureLag
	// call may read together.
	searchBytesPerCallMax = 32 << 20
)

// skippableOffsetRange caches a range of offsets that holds only transaction markers and aborted
// records, which consumers never receive. Such a range never changes.
//
// Lag queries skip the cached range without reading it, so measuring an idle consumer group needs
// no read. A query that reaches its read limit within the range also makes progress, because the
// next measurement continues where it stopped.
type skippableOffsetRange struct {
	mu       sync.Mutex
	from, to raftcore.Offset
}

// advancePastRange returns the end of the cached range if offset o is inside the range. Otherwise
// it returns o.
func (r *skippableOffsetRange) advancePastRange(o raftcore.Offset) raftcore.Offset {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.from <= o && o < r.to {
		return r.to
	}
	return o
}

// add merges the range [from, to) into the cached range. If there is a gap between the two ranges,
// it keeps only the range with the higher offsets.
func (r *skippableOffsetRange) add(from, to raftcore.Offset) {
	r.mu.Lock()
	defer r.mu.Unlock()

	switch {
	case from >= to || to < r.from:
	case from > r.to:
		r.from = from
		r.to = to
	default:
		r.from = min(r.from, from)
		r.to = max(r.to, to)
	}
}

// storedPartition gives access to one partition's data in a read-only view of the node's key-value
// store.
type storedPartition struct {
	view      store.View
	keyPrefix []byte
	entries   partition.EntrySource
	// hasNoTransactions is set once a lookup has shown that.
	hasNoTransactions bool
}

// firstConsumableOffset returns the offset of the first record in [from, end) that a consumer would
// receive, or end if there is none. It subtracts the size of the Raft entries that it reads from
// bytesLeft.
//
// The search stops early after searchReadsPerQueryMax reads, or when bytesLeft is used up. It then
// returns the offset that it has reached.
func (p *storedPartition) firstConsumableOffset(
	from, end raftcore.Offset, committedOnly bool, bytesLeft *int,
) (raftcore.Offset, error) {
	if p.hasNoTransactions {
		return from, nil
	}
	if has, err := partition.HasTransactions(p.view, p.keyPrefix); !has || err != nil {
		p.hasNoTransactions = err == nil
		return from, err
	}

	countedEntries := func(i raftcore.Index, upcoming ...raftcore.Index) (raftcore.Position, []byte, error) {
		at, data, err := p.entries(i, upcoming...)
		*bytesLeft -= len(data)
		return at, data, err
	}

	for reads := 0; from < end && reads < searchReadsPerQueryMax && (reads == 0 || *bytesLeft > 0); reads++ {
		c, err := partition.Read(p.view, p.keyPrefix, countedEntries, from, partition.ReadOptions{
			MaxBytes:         1,
			IndexRowsPerScan: 2,
			ReadCommitted:    committedOnly,
		})

		var outOfRange *partition.OutOfRangeError
		switch {
		case errors.As(err, &outOfRange):
			// The offset is outside the log in p.view. That is not an error: the offset came from
			// the replica's status, which was read at a different time than p.view.
			return from, nil
		case errors.As(err, new(*partition.RemoteError)):
			return from, nil // measuring lag must not read the bucket
		case err != nil || c.Next == from:
			return from, err
		case len(c.Batches) > 0:
			info, err := recordbatch.ParseStoredHeader(c.Batches[0])
			return min(max(from, raftcore.Offset(info.BaseOffset)), end), err
		}

		from = c.Next
	}

	return min(from, end), nil
}

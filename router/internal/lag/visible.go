package lag

import (
	"errors"
	"sync"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// These constants limit the search for a consumer group's first visible record. A query reads at
// least one Raft entry, so that it makes progress whatever the other queries have read.
const (
	searchReadsPerQueryMax = 256
	searchBytesPerCallMax  = 32 << 20 // Raft entries read by all queries of one MeasureLag call
)

// invisibleRange caches the latest known range of offsets that holds only transaction markers and
// aborted records. Such a range never changes. An idle consumer group therefore costs no read, and
// a search that has reached its limit continues in the next measurement.
type invisibleRange struct {
	mu       sync.Mutex
	from, to raftcore.Offset
}

// skip returns the end of the range if the range contains o, and otherwise o.
func (r *invisibleRange) skip(o raftcore.Offset) raftcore.Offset {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.from <= o && o < r.to {
		return r.to
	}
	return o
}

// add merges [from, to) with the cached range. If they do not touch, it keeps the later one.
func (r *invisibleRange) add(from, to raftcore.Offset) {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case from >= to || to < r.from:
	case from > r.to:
		r.from, r.to = from, to
	default:
		r.from, r.to = min(r.from, from), max(r.to, to)
	}
}

// storedPartition is one partition in a read view of the store.
type storedPartition struct {
	view      store.View
	keyPrefix []byte
	entries   partition.RaftEntrySource
}

// firstVisibleOffset returns the offset of the first record in [from, end) that a consumer would
// receive, or end if there is none. At a search limit, it returns the offset that it has reached.
// It subtracts the size of the Raft entries that it reads from bytesLeft.
func (p *storedPartition) firstVisibleOffset(from, end raftcore.Offset, committedOnly bool, bytesLeft *int) (raftcore.Offset, error) {
	if has, err := partition.HasTransactions(p.view, p.keyPrefix); !has || err != nil {
		return from, err
	}
	countedEntries := func(i raftcore.Index) (raftcore.Position, []byte, error) {
		at, data, err := p.entries(i)
		*bytesLeft -= len(data)
		return at, data, err
	}
	for reads := 0; from < end && reads < searchReadsPerQueryMax && (reads == 0 || *bytesLeft > 0); reads++ {
		c, err := partition.Read(p.view, p.keyPrefix, countedEntries, from, partition.ReadOptions{MaxBytes: 1, IndexRowsPerScan: 2, CommittedOnly: committedOnly})
		var outOfRange *partition.OutOfRangeError
		switch {
		case errors.As(err, &outOfRange): // the view is older or newer than the replica's status
			return from, nil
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

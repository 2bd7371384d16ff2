package disk

import (
	"bytes"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/store/internal/layout"
)

// Pebble frees the data under a range deletion only when it compacts the SSTables that hold it. It
// soon drops a table that the deletion covers completely. But when many Raft groups write, each
// table holds keys of several Raft groups, and an idle store never compacts those tables. In one
// measurement, 48 Raft logs were truncated to a tenth of their size, yet all 280 MiB remained after
// seven minutes. Compacting for 0.3 s then freed 250 MiB.
//
// diskSpaceReclaimer therefore compacts deleted ranges explicitly, after a delay and a few at a
// time. This rewrites keys and blob references, but hardly any values.

const (
	reclaimDelayDefault      = 20 * time.Second
	reclaimRangesPerRoundMax = 64   // ranges compacted per round
	reclaimPendingRangesMax  = 4096 // queue limit; Pebble's own compactions handle any further ranges
)

// diskSpaceReclaimer tracks deleted ranges and compacts them to free disk space. It never changes
// the logical contents of the store.
type diskSpaceReclaimer struct {
	compactionDelay time.Duration
	wake            chan struct{} // capacity 1; signals that ranges are pending

	mu            sync.Mutex
	pendingRanges []layout.KeyRange // oldest first; adjacent and overlapping ranges are merged
}

func newDiskSpaceReclaimer(delay time.Duration) *diskSpaceReclaimer {
	return &diskSpaceReclaimer{compactionDelay: delay, wake: make(chan struct{}, 1)}
}

// trackDeletes queues the ranges that b deletes.
func (r *diskSpaceReclaimer) trackDeletes(b *store.Batch) {
	noted := false
	for _, op := range b.Ops() {
		if op.Kind == store.DeleteRange && bytes.Compare(op.Key, op.Value) < 0 {
			r.queueRange(layout.KeyRange{Lo: op.Key, Hi: op.Value})
			noted = true
		}
	}

	if noted {
		r.wakeUp()
	}
}

func (r *diskSpaceReclaimer) wakeUp() {
	select {
	case r.wake <- struct{}{}:
	default:
	}
}

// queueRange merges k into a pending range that it overlaps or adjoins, or else queues it
// separately.
func (r *diskSpaceReclaimer) queueRange(k layout.KeyRange) {
	r.mu.Lock()
	defer r.mu.Unlock()

	for i, p := range r.pendingRanges {
		if bytes.Compare(k.Lo, p.Hi) <= 0 && bytes.Compare(p.Lo, k.Hi) <= 0 {
			if bytes.Compare(k.Lo, p.Lo) < 0 {
				r.pendingRanges[i].Lo = bytes.Clone(k.Lo)
			}
			if bytes.Compare(k.Hi, p.Hi) > 0 {
				r.pendingRanges[i].Hi = bytes.Clone(k.Hi)
			}
			return
		}
	}

	if len(r.pendingRanges) < reclaimPendingRangesMax {
		r.pendingRanges = append(r.pendingRanges, layout.KeyRange{Lo: bytes.Clone(k.Lo), Hi: bytes.Clone(k.Hi)})
	}
}

// takePendingRanges removes and returns the pending ranges for one round of compaction.
func (r *diskSpaceReclaimer) takePendingRanges() []layout.KeyRange {
	r.mu.Lock()
	defer r.mu.Unlock()
	n := min(len(r.pendingRanges), reclaimRangesPerRoundMax)
	taken := slices.Clone(r.pendingRanges[:n])
	r.pendingRanges = slices.Delete(r.pendingRanges, 0, n)
	return taken
}

// run compacts deleted ranges until ctx is canceled or the compact callback fails. The callback
// must report its own failure.
func (r *diskSpaceReclaimer) run(ctx context.Context, compact func(context.Context, layout.KeyRange) error) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-r.wake:
		}

		for again := true; again; {
			late := time.NewTimer(r.compactionDelay)
			select {
			case <-ctx.Done():
				late.Stop()
				return
			case <-late.C:
			}

			ranges := r.takePendingRanges()
			for _, k := range ranges {
				if compact(ctx, k) != nil {
					return
				}
			}
			again = len(ranges) == reclaimRangesPerRoundMax
		}
	}
}

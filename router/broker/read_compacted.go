package broker

import (
	"context"
	"errors"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/reason"
)

// awaitCompactionCatchUp waits until the local replica has caught up with the leader's compaction,
// and returns the replica's log bounds. cleanEnd is the offset up to which the leader has compacted
// the log.
//
// Without the wait, a client could miss the deletion of a key:
//  1. A lagging replica serves the key's old value.
//  2. The replica catches up to a state in which compaction has removed the key's tombstone.
//  3. The client reads on, and never receives the tombstone.
func (r *readCursor) awaitCompactionCatchUp(cleanEnd raftcore.Offset) (local request.LogBounds, err error) {
	ctx, cancel := context.WithTimeout(r.ctx, replicaCatchUpTimeout)
	defer cancel()

	if !r.reader.deps.CallTracker.PollUntil(ctx, func() bool {
		local, err = r.localLogBounds()
		return err != nil || partition.IsCompactionCaughtUp(local.CompactedUpToOffset, cleanEnd)
	}) {
		return local, reason.Errorf(reason.NoLeader,
			"the replica on node %d is lagging: it is compacted up to offset %d, but the leader up to offset %d",
			r.reader.deps.Backend.Node(), local.CompactedUpToOffset, cleanEnd)
	}

	return local, err
}

// trimAtFirstOffsetGap cuts c before the first batch that is transactional or has an offset gap,
// because older clients accept neither.
//
// It returns an error if nothing is left to read before that batch. The error must not be
// OFFSET_OUT_OF_RANGE: older clients would assume that retention had deleted the records, and would
// skip them.
func (r *readCursor) trimAtFirstOffsetGap(c *partition.Chunk) error {
	next, n := r.nextOffset, 0
	for ; n < len(c.Batches); n++ {
		info, err := recordbatch.ParseStoredHeader(c.Batches[n])
		if err != nil {
			return errors.Join(partition.ErrCorrupt, err)
		}
		if info.HasGaps() || info.Transactional || raftcore.Offset(info.BaseOffset) > next {
			break
		}
		next = raftcore.Offset(info.EndOffset())
	}

	if n == 0 && c.Next > r.nextOffset {
		return reason.Errorf(reason.OffsetGap, "cannot read partition %d of topic %s from offset %d: "+
			"compaction or a transaction has left gaps between offsets there, and this client does not support gaps. "+
			"Upgrade the client, or set takes_gaps in the read request",
			r.partition, r.topic.GetName(), r.nextOffset)
	}

	if n == 0 && r.isReadCommitted && r.nextOffset >= r.lastStableOffsetAtStart && r.nextOffset < r.endOffset {
		return reason.Errorf(reason.OffsetGap, "cannot read partition %d of topic %s from offset %d: "+
			"an open transaction holds back the records there, and this client does not support transactions. "+
			"Upgrade the client, or set takes_gaps in the read request",
			r.partition, r.topic.GetName(), r.nextOffset)
	}

	c.Batches = c.Batches[:n]
	c.Next = next
	return nil
}

func compactionToAPI(c partition.CompactionState) *multiraftv1.CompactionProgress {
	if c.Revision == 0 {
		return nil
	}
	return &multiraftv1.CompactionProgress{
		CleanEnd:  int64(c.CleanEnd),
		Horizon:   int64(c.Horizon),
		PurgedEnd: int64(c.PurgedEnd),
	}
}

package broker

import (
	"google.golang.org/protobuf/proto"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/reason"
)

// rewindAfterRecovery handles a disaster recovery that truncated the log after the client's last
// read. It moves the start offset of req back to the truncation point, because the offsets from
// there on now hold different records.
func (r *readCursor) rewindAfterRecovery(req *multiraftv1.ReadRequest, logStart raftcore.Offset) (*multiraftv1.ReadRequest, error) {
	from, byOffset := req.GetFrom().(*multiraftv1.ReadRequest_Offset)
	if !byOffset || req.Recovery == nil || req.GetRecovery() >= r.reader.cfg.RecoveryNumber {
		return req, nil
	}
	// The recovery is recorded in the metadata log, which this node may not have applied yet.
	if core, ok := r.reader.core.(interface{ CaughtUp() bool }); ok && !core.CaughtUp() {
		return nil, reason.Errorf(reason.NoLeader, "cannot read yet: node %d is still catching up with the cluster metadata after a disaster recovery", r.reader.core.Node())
	}
	offset := offsetAfterTruncations(from.Offset, int64(logStart), req.GetRecovery(), r.reader.core.Table().Meta.Cuts(r.hosted.Group))
	req = proto.CloneOf(req)
	req.From = &multiraftv1.ReadRequest_Offset{Offset: offset}
	return req, nil
}

// offsetAfterTruncations returns the offset at which a reader resumes after disaster recoveries
// have truncated the log. recovery is the number of the last recovery that the reader has seen, and
// cuts lists the truncations.
func offsetAfterTruncations(offset, logStart int64, recovery uint64, cuts []*metav1.Cut) int64 {
	for _, c := range cuts {
		if c.GetRecovery() > recovery {
			// c.Sure is the first offset that may have changed. A partition that lost all its
			// replicas restarts at c.End instead, and has no earlier offset to read.
			offset = min(offset, max(c.GetSure(), min(logStart, c.GetEnd())))
		}
	}
	return offset
}

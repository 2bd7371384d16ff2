package broker

import (
	"google.golang.org/protobuf/proto"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/reason"
)

// rewindAfterRecovery moves the start offset of req back to the truncation point if a disaster
// recovery has truncated the log since the client's last read. Offsets from that point on now hold
// different records.
func (r *readCursor) rewindAfterRecovery(req *multiraftv1.ReadRequest, logStart raftcore.Offset) (*multiraftv1.ReadRequest, error) {
	from, byOffset := req.GetFrom().(*multiraftv1.ReadRequest_Offset)
	if !byOffset || req.Recovery == nil || req.GetRecovery() >= r.reader.cfg.Recovery {
		return req, nil
	}
	// The recovery is recorded in the metadata log, which this node may not have applied yet.
	if core, ok := r.reader.core.(interface{ CaughtUp() bool }); ok && !core.CaughtUp() {
		return nil, reason.Errorf(reason.NoLeader, "cannot read yet: node %d is still catching up with the cluster metadata after a disaster recovery", r.reader.core.Node())
	}
	offset := offsetAfterCuts(from.Offset, int64(logStart), req.GetRecovery(), r.reader.core.Table().Meta.Cuts(r.hosted.Group))
	req = proto.CloneOf(req)
	req.From = &multiraftv1.ReadRequest_Offset{Offset: offset}
	return req, nil
}

// offsetAfterCuts returns the offset at which a reader resumes, given the offset that it reached
// under an earlier recovery number. cuts lists the truncations that recoveries have made.
func offsetAfterCuts(offset, logStart int64, recovery uint64, cuts []*metav1.Cut) int64 {
	for _, c := range cuts {
		if c.GetRecovery() > recovery {
			// A partition that lost all its replicas restarts at End, so no earlier offset is
			// readable.
			offset = min(offset, max(c.GetSure(), min(logStart, c.GetEnd())))
		}
	}
	return offset
}

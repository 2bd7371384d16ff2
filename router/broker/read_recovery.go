package broker

import (
	"google.golang.org/protobuf/proto"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/reason"
)

// resumed returns req, moved back to where a recovery has truncated the log since the client read
// up to its offset. The offsets from there on belong to other records now.
func (r *reading) resumed(req *multiraftv1.ReadRequest, logStart raftcore.Offset) (*multiraftv1.ReadRequest, error) {
	from, byOffset := req.GetFrom().(*multiraftv1.ReadRequest_Offset)
	if !byOffset || req.Recovery == nil || req.GetRecovery() >= r.s.cfg.Recovery {
		return req, nil
	}
	// The recovery is recorded in the metadata log, which this node may not have applied yet.
	if core, ok := r.s.core.(interface{ CaughtUp() bool }); ok && !core.CaughtUp() {
		return nil, reason.Errorf(reason.NoLeader, "cannot read yet: node %d is still catching up with the cluster metadata after a disaster recovery", r.s.core.Node())
	}
	offset := offsetAfterCuts(from.Offset, int64(logStart), req.GetRecovery(), r.s.core.Table().Meta.Cuts(r.h.Group))
	req = proto.CloneOf(req)
	req.From = &multiraftv1.ReadRequest_Offset{Offset: offset}
	return req, nil
}

// offsetAfterCuts returns where a reader continues that reached offset under an earlier recovery number.
func offsetAfterCuts(offset, logStart int64, recovery uint64, cuts []*metav1.Cut) int64 {
	for _, c := range cuts {
		if c.GetRecovery() > recovery {
			// A partition of which no disk was left starts at End, so nothing before that can be read.
			offset = min(offset, max(c.GetSure(), min(logStart, c.GetEnd())))
		}
	}
	return offset
}

package broker

import (
	"errors"
	"strconv"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/reason"
)

// rewindAfterDisasterRecovery adjusts the start offset of req if a disaster recovery has truncated
// the log since the client's last read. The read restarts at the truncation point, because later
// offsets now hold different records.
func (r *readCursor) rewindAfterDisasterRecovery(
	req *multiraftv1.ReadRequest, logStart raftcore.Offset,
) (*multiraftv1.ReadRequest, error) {
	from, byOffset := req.GetFrom().(*multiraftv1.ReadRequest_Offset)
	if !byOffset || !r.hasMissedRecovery(req) {
		return req, nil
	}

	// The recovery is recorded in the metadata log, which this node may not have applied yet.
	if core, ok := r.reader.deps.Backend.(interface{ CaughtUp() bool }); ok && !core.CaughtUp() {
		return nil, reason.Errorf(reason.NoLeader,
			"cannot read yet: node %d is still catching up with the cluster metadata after a disaster recovery",
			r.reader.deps.Backend.Node())
	}

	offset := offsetAfterTruncations(from.Offset, int64(logStart), req.GetRecovery(),
		r.reader.deps.Backend.Table().Meta.Cuts(r.replica.Group))
	req = proto.CloneOf(req)
	req.From = &multiraftv1.ReadRequest_Offset{Offset: offset}
	return req, nil
}

func (r *readCursor) hasMissedRecovery(req *multiraftv1.ReadRequest) bool {
	return req.Recovery != nil && req.GetRecovery() < r.reader.deps.Config.DisasterRecoveryNumber
}

// addRecoveryDetails adds to an out-of-range error what the first response would have reported about
// a disaster recovery. Without the details, a client that skips to the log start offset would be
// rewound to the truncation point again, even if retention has passed that point.
func (r *readCursor) addRecoveryDetails(req *multiraftv1.ReadRequest, err error) error {
	outOfRange, ok := errors.AsType[*partition.OutOfRangeError](err)
	if !ok || !r.hasMissedRecovery(req) {
		return err
	}

	detailed := request.ClassifyError(outOfRange, r.reader.deps.Backend.Table().Meta)
	detailed.Metadata["next_offset"] = strconv.FormatInt(int64(outOfRange.Offset), 10)
	detailed.Metadata["recovery"] = strconv.FormatUint(r.reader.deps.Config.DisasterRecoveryNumber, 10)
	return detailed
}

// offsetAfterTruncations returns the offset at which a reader resumes after disaster recoveries
// have truncated the log. Recoveries are numbered in order. The reader already knows of the
// recoveries up to number lastSeenRecovery, so their truncations are ignored.
func offsetAfterTruncations(offset, logStart int64, lastSeenRecovery uint64, truncations []*metav1.Cut) int64 {
	for _, c := range truncations {
		if c.GetRecovery() > lastSeenRecovery {
			// Rewind to c.Sure, because the recovery left all records below that offset intact. If
			// the partition lost all its replicas, its log now starts at c.End (the log end offset
			// after the recovery). In that case rewind only to c.End.
			offset = min(offset, max(c.GetSure(), min(logStart, c.GetEnd())))
		}
	}
	return offset
}

package broker

import (
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/diskspace"
	"github.com/multiraftd/multiraftd/raftcore/tiering"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
)

// pausedCopyBytesMin exceeds the remainder that is too small even for an early upload.
const pausedCopyBytesMin = 2 << 20

// checkRoomForCopy pauses a restore or a mirror into a tiered topic before it fills the disk. It would
// otherwise block the appends to all topics until its records have been uploaded and verified.
func (s *Appender) checkRoomForCopy(h *dispatch.ReplicaHandle, item *multiraftv1.AppendItem) error {
	if !item.GetKeepTimestamps() && !item.GetKeepOffsets() {
		return nil
	}

	free, total := s.deps.Config.DiskSpace.Bytes()
	if t := diskspace.ThresholdsFor(total); free >= max(t.Resume, t.Background/2) ||
		h.Status.Load().Bytes < pausedCopyBytesMin {
		return nil
	}

	topic, _ := s.deps.Backend.Table().Meta.Topic(item.GetTopicId()) // an unknown topic is nil, and not tiered
	if !tiering.PolicyOf(topic, 0).Enabled {
		return nil
	}
	return reason.Errorf(reason.DiskFull, "the disk of node %d is filling up, so the copy into topic %s waits "+
		"until its records have moved to the bucket, which takes --remote-verify-after",
		s.deps.Backend.Node(), topic.GetName())
}

package controller

import (
	"slices"
	"time"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// A deleted topic can be taken back until its time is over, by the clocks of most nodes, or a disk that holds it is nearly full. Then its
// replicas are ordered deleted. Without clocks that agree nothing is too old.
const (
	dropsPerPlanMax = 8
	// Where room is needed the oldest go first, one after the other until they had so many bytes, and more of them when that has not helped
	// in half a minute: what a node deletes takes some time to leave its disk.
	roomBytes = 1 << 30
)

// deletedPlan gives up deleted topics.
type deletedPlan struct{ *survey }

func (p *deletedPlan) deletions() {
	oldest := slices.SortedFunc(slices.Values(p.meta.Deleted()), metadata.EarlierDeleted)
	p.outdated(oldest)
	if p.c.now-p.c.roomMade >= p.c.cfg.MinuteTicks/2 || p.c.roomMade == 0 {
		p.makeRoom(oldest)
	}
}

// outdated gives up those whose time is over. Of those that were deleted when the clocks did not agree, it begins now.
func (p *deletedPlan) outdated(oldest []*metav1.DeletedTopic) {
	now := p.c.w.Time
	if !now.Agreed {
		return
	}
	most := len(p.commands) + dropsPerPlanMax
	for _, d := range oldest {
		id := d.GetTopic().GetTopicId()
		switch {
		case len(p.commands) == most:
			return
		case d.GetTimeMs() == 0:
			p.commands = append(p.commands, &metav1.Command{Command: &metav1.Command_DateDeletion{DateDeletion: &metav1.DateDeletion{TopicId: id, TimeMs: now.Millis}}})
		case now.Millis-d.GetTimeMs() >= p.meta.KeepDeletedMillis():
			p.drop(d)
			p.c.cfg.Logger.Info("undelete period expired; deleting topic permanently", "topic", d.GetTopic().GetName(), "id", id, "deleted", dateOf(d))
		}
	}
}

func (p *deletedPlan) drop(d *metav1.DeletedTopic) {
	p.commands = append(p.commands, &metav1.Command{Command: &metav1.Command_DropDeleted{
		DropDeleted: &metav1.DropDeleted{TopicId: d.GetTopic().GetTopicId(), TimeMs: new(d.GetTimeMs())}}})
}

// makeRoom gives up the oldest of those that lie on a disk which is nearly full.
func (p *deletedPlan) makeRoom(oldest []*metav1.DeletedTopic) {
	full := func(r *metav1.Replica) bool { return p.c.fresh(raftcore.NodeID(r.GetNodeId())).GetDiskFull() }
	var bytes uint64
	for _, d := range oldest {
		if bytes >= roomBytes {
			return
		}
		there := slices.ContainsFunc(d.GetTopic().GetPartitions(), func(g *metav1.Partition) bool { return slices.ContainsFunc(metadata.Placed(g), full) })
		if !there {
			continue
		}
		p.drop(d)
		bytes += d.GetRecordBytes()
		p.c.roomMade = p.c.now
		p.c.cfg.Logger.Warn("disk is nearly full; purging a deleted topic to free space, so the topic can no longer be undeleted",
			"topic", d.GetTopic().GetName(), "id", d.GetTopic().GetTopicId(), "deleted", dateOf(d), "bytes", d.GetRecordBytes())
	}
}

func dateOf(d *metav1.DeletedTopic) string {
	if d.GetTimeMs() == 0 {
		return "unknown"
	}
	return time.UnixMilli(d.GetTimeMs()).UTC().Format(time.RFC3339)
}

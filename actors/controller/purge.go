package controller

import (
	"slices"
	"time"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

const (
	purgesPerPlanMax = 8
	// emergencyPurgeBytes is how much soft-deleted topic data is purged at a time when a disk is
	// nearly full. The next purge waits half a minute, because the space is not freed immediately.
	emergencyPurgeBytes = 1 << 30
)

// topicPurgePlanner permanently deletes soft-deleted topics. It purges a topic when the period in
// which it can be undeleted has expired, or when a disk that holds the topic is nearly full. No
// period expires unless the clocks of a majority of nodes agree on the time.
type topicPurgePlanner struct{ *sharedPlannerState }

func (p *topicPurgePlanner) planDeletedTopicPurges() {
	oldestFirst := slices.SortedFunc(slices.Values(p.clusterMetadata.Deleted()), metadata.CompareDeletionTime)
	p.purgeExpiredTopics(oldestFirst)
	if p.controller.nowTicks-p.controller.lastEmergencyPurgeTick >= p.controller.cfg.MinuteTicks/2 ||
		p.controller.lastEmergencyPurgeTick == 0 {
		p.purgeToFreeDiskSpace(oldestFirst)
	}
}

// purgeExpiredTopics permanently deletes the soft-deleted topics whose undelete period has expired.
// If a topic was deleted while the nodes' clocks disagreed, it has no deletion time yet.
// purgeExpiredTopics then records the current time, which starts the topic's undelete period.
func (p *topicPurgePlanner) purgeExpiredTopics(oldestFirst []*metav1.DeletedTopic) {
	now := p.controller.latestClusterTick.MajorityClockTime
	if !now.Agreed {
		return
	}

	most := len(p.metadataCommands) + purgesPerPlanMax
	for _, d := range oldestFirst {
		id := d.GetTopic().GetTopicId()
		switch {
		case len(p.metadataCommands) == most:
			return
		case d.GetTimeMs() == 0:
			p.metadataCommands = append(p.metadataCommands, &metav1.Command{
				Command: &metav1.Command_DateDeletion{
					DateDeletion: &metav1.DateDeletion{TopicId: id, TimeMs: now.Millis},
				},
			})
		case now.Millis-d.GetTimeMs() >= p.clusterMetadata.KeepDeletedMillis():
			p.proposeTopicPurge(d)
			p.controller.cfg.Logger.Info("undelete period expired; deleting topic permanently",
				"topic", d.GetTopic().GetName(), "id", id, "deleted", formatDeletionTime(d))
		}
	}
}

// planIdleStateExpiry expires what purged topics and failed topic creations have left in the metadata.
func (p *topicPurgePlanner) planIdleStateExpiry() {
	now := p.controller.latestClusterTick.MajorityClockTime
	if now.Agreed && p.clusterMetadata.HasIdleStateDue(now.Millis) {
		p.metadataCommands = append(p.metadataCommands,
			&metav1.Command{Command: &metav1.Command_ExpireIdleState{ExpireIdleState: now.Millis}})
	}
}

func (p *topicPurgePlanner) proposeTopicPurge(d *metav1.DeletedTopic) {
	p.metadataCommands = append(p.metadataCommands, &metav1.Command{Command: &metav1.Command_DropDeleted{
		DropDeleted: &metav1.DropDeleted{TopicId: d.GetTopic().GetTopicId(), TimeMs: new(d.GetTimeMs())}}})
}

// purgeToFreeDiskSpace purges the oldest deleted topics that have a replica on a nearly full disk.
func (p *topicPurgePlanner) purgeToFreeDiskSpace(oldestFirst []*metav1.DeletedTopic) {
	full := func(r *metav1.Replica) bool {
		return p.controller.recentNodeReport(raftcore.NodeID(r.GetNodeId())).GetDiskFull()
	}
	var bytes uint64

	for _, d := range oldestFirst {
		if bytes >= emergencyPurgeBytes {
			return
		}

		there := slices.ContainsFunc(d.GetTopic().GetPartitions(), func(g *metav1.Partition) bool {
			return slices.ContainsFunc(metadata.PlacedReplicas(g), full)
		})
		if !there {
			continue
		}

		p.proposeTopicPurge(d)
		bytes += d.GetRecordBytes()
		p.controller.lastEmergencyPurgeTick = p.controller.nowTicks
		p.controller.cfg.Logger.Warn(
			"disk is nearly full; purging a deleted topic to free space, so the topic can no longer be undeleted",
			"topic", d.GetTopic().GetName(), "id", d.GetTopic().GetTopicId(), "deleted", formatDeletionTime(d),
			"bytes", d.GetRecordBytes())
	}
}

func formatDeletionTime(d *metav1.DeletedTopic) string {
	if d.GetTimeMs() == 0 {
		return "unknown"
	}
	return time.UnixMilli(d.GetTimeMs()).UTC().Format(time.RFC3339)
}

package request

import (
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
)

// UnknownTopic returns the error for a topic that is not in the local metadata.
//
// Normally the error is UNKNOWN_TOPIC, which clients do not retry. However, the local metadata may
// be stale until this node has applied an entry from the metadata leader's current term. During
// that time the error is NO_LEADER, which clients retry.
func UnknownTopic(t *dispatch.Table, format string, args ...any) *reason.Error {
	if t.IsMetadataCurrent() {
		return reason.Errorf(reason.UnknownTopic, format, args...)
	}
	return reason.Errorf(reason.NoLeader, "this node's topic metadata may be out of date: "+
		"the node has just started or has lost contact with the metadata leader")
}

// UnknownTopicID is like [UnknownTopic], for a topic that the request identifies by its ID.
func UnknownTopicID(table *dispatch.Table, id uint64) *reason.Error {
	return UnknownTopic(table, "no topic with id %d: the topic was deleted or never existed", id)
}

// UnknownQueue is like [UnknownTopic], for a queue.
func UnknownQueue(table *dispatch.Table, name string) *reason.Error {
	err := UnknownTopic(table, "no queue named %.80q", name)
	if err.Reason == reason.UnknownTopic {
		err.Reason = reason.UnknownQueue
	}
	return err
}

// UnknownPartition returns the error for a partition number that topic t does not have.
func UnknownPartition(t *metav1.Topic, partition uint32) *reason.Error {
	return reason.Errorf(reason.UnknownPartition, "topic %s has partitions 0 to %d; partition %d does not exist",
		t.GetName(), len(t.GetPartitions())-1, partition)
}

// NoCoordinators returns the error for a request that arrives before the coordinators exist.
func NoCoordinators() error {
	return reason.Errorf(reason.NoLeader, "consumer group coordinators are not available yet: "+
		"they are created once all of the cluster's initial nodes have started")
}

// NeedsUpgrade returns the error for a feature that requires a higher cluster version. The
// message explains how to complete the upgrade.
func NeedsUpgrade(core TableSource, featureName string, f raftcore.Feature) error {
	v := f.Version()
	meta := core.Table().Meta
	if known, behind := meta.SupportedByAll(); known < v {
		return reason.Errorf(reason.UpgradeIncomplete,
			"%s requires cluster version %d, but nodes %v run an earlier build: "+
				"upgrade them, then run mrctl cluster finalize", featureName, v, behind)
	}

	return reason.Errorf(reason.UpgradeIncomplete,
		"%s requires cluster version %d, but the cluster is at version %d: run mrctl cluster finalize to finish the "+
			"upgrade (the nodes then cannot be rolled back to an earlier build)", featureName, v, meta.Version())
}

package request

import (
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/dispatch"
)

// RaftGroupOf returns the Raft group of a partition.
func RaftGroupOf(table *dispatch.Table, topic uint64, partition uint32) (raftcore.GroupID, error) {
	t, ok := table.Meta.Topic(topic)
	return resolvePartitionRaftGroup(table, t, ok, topic, partition)
}

// CheckPartitionForOffsetCommit checks that a partition exists for an offset commit. It also
// accepts a deleted topic that can still be undeleted, so that consumers resume at the right offset
// after an undelete.
func CheckPartitionForOffsetCommit(table *dispatch.Table, topic uint64, partition uint32) error {
	t, ok := table.Meta.Known(topic)
	_, err := resolvePartitionRaftGroup(table, t, ok, topic, partition)
	return err
}

func resolvePartitionRaftGroup(
	table *dispatch.Table, t *metav1.Topic, topicFound bool, topic uint64, partition uint32,
) (raftcore.GroupID, error) {
	if !topicFound {
		return 0, UnknownTopicID(table, topic)
	}
	if int64(partition) >= int64(len(t.GetPartitions())) {
		return 0, UnknownPartition(t, partition)
	}
	return raftcore.GroupID(t.GetPartitions()[partition].GetGroupId()), nil
}

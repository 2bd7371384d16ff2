package admin

import (
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/broker/request"
)

// PlacementAdmin moves replicas and leadership between nodes.
type PlacementAdmin struct{ deps *Deps }

func (s *PlacementAdmin) lookupPartitionRaftGroup(topic string, partition uint32) (raftcore.GroupID, error) {
	table := s.deps.Backend.Table()
	t, ok := table.Meta.TopicByName(topic)
	if !ok {
		return 0, request.UnknownTopic(table, "no topic named %.80q", topic)
	}
	if int64(partition) >= int64(len(t.GetPartitions())) {
		return 0, request.UnknownPartition(t, partition)
	}
	return raftcore.GroupID(t.GetPartitions()[partition].GetGroupId()), nil
}

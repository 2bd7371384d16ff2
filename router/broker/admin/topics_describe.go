package admin

import (
	"context"
	"slices"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
)

// Describe looks up a topic and returns its config and the leader of each partition.
func (s *TopicAdmin) Describe(
	ctx context.Context, req *multiraftv1.DescribeRequest,
) (*multiraftv1.DescribeResponse, error) {
	if err := s.deps.CallTracker.BeginReadCall(); err != nil {
		return nil, err
	}
	defer s.deps.CallTracker.EndReadCall()
	ctx, cancel := request.WithDefaultTimeout(ctx)
	defer cancel()
	resp, err := s.describeTopic(ctx, req)
	return resp, request.ClientError(s.deps.Backend, err)
}

func (s *TopicAdmin) describeTopic(
	ctx context.Context, req *multiraftv1.DescribeRequest,
) (*multiraftv1.DescribeResponse, error) {
	table := s.deps.Backend.Table()
	m := table.Meta
	topic, err := lookupTopic(table, req)
	if err != nil {
		if resp := s.describeAtMetadataLeader(ctx, req, err); resp != nil {
			return resp, nil
		}
		return nil, err
	}

	partitions, err := selectPartitions(topic, req.GetPartitions())
	if err != nil {
		return nil, err
	}

	retention := retentionToAPI(topic.GetConfig())
	batchBytesMax, _ := s.deps.Config.LargestBatchBytes()
	resp := &multiraftv1.DescribeResponse{
		Name:            topic.GetName(),
		TopicId:         topic.GetTopicId(),
		PartitionCount:  uint32(len(topic.GetPartitions())),
		RecordBytesMax:  s.deps.Limits.RecordBytesMax(topic.GetTopicId()),
		BatchBytesMax:   uint32(batchBytesMax),
		RetentionMs:     retention.GetRetentionMs(),
		RetentionBytes:  retention.GetRetentionBytes(),
		Settings:        toAPISettings(topic.GetConfig().GetSettings()),
		Compacting:      topic.GetConfig().GetCompacting(),
		TakesCompressed: true,

		TakesExpectedOffset: true,
		Following:           metadata.IsFollowing(topic),
		WasTiered:           topic.GetConfig().GetWasTiered(),
		RetentionDefaults:   topic.GetConfig().GetRetentionDefaults(),

		RestoreState:           restoreStateOf(topic),
		RetentionPausedUntilMs: s.retentionPauseEnd(topic),
		KeepsDelayedJobs:       m.KeepsDelayedJobs(topic),
	}

	if p := m.LeaderPreference(topic); len(p.Racks) > 0 {
		resp.LeaderPreference = p.String()
	}

	for _, n := range m.Nodes() {
		resp.Nodes = append(resp.Nodes, &multiraftv1.NodeAddress{
			NodeId:     n.GetNodeId(),
			ClientAddr: n.GetClientAddr(),
			Rack:       n.GetRack(),
		})
	}

	resp.Partitions = s.deps.Status.PartitionInfos(ctx, topic, partitions)
	if req.GetLinearizable() {
		err = s.toNoLeaderError(s.deps.Status.FillLinearizableOffsets(ctx, topic, resp.Partitions,
			req.GetRenewSettings()))
	}
	return resp, err
}

// toNoLeaderError converts NOT_LEADER and REPLICA_FAILED errors to NO_LEADER. Describe covers
// several partitions, so it has no single leader to redirect the client to.
func (s *TopicAdmin) toNoLeaderError(err error) error {
	if err == nil {
		return nil
	}
	f := request.ClassifyError(err, s.deps.Backend.Table().Meta)
	if f.Reason == reason.NotLeader || f.Reason == reason.ReplicaFailed {
		return reason.Errorf(reason.NoLeader, "cannot get the log end offset from the partition leader: %s", f.Message)
	}
	return f
}

func lookupTopic(table *dispatch.Table, req *multiraftv1.DescribeRequest) (*metav1.Topic, error) {
	switch by := req.GetTopic().(type) {
	case *multiraftv1.DescribeRequest_Name:
		if t, ok := table.Meta.TopicByName(by.Name); ok {
			return t, nil
		}
		return nil, request.UnknownTopic(table, "no topic named %.80q", by.Name)
	case *multiraftv1.DescribeRequest_TopicId:
		if t, ok := table.Meta.Topic(by.TopicId); ok {
			return t, nil
		}
		return nil, request.UnknownTopicID(table, by.TopicId)
	default:
		return nil, reason.InvalidField("topic", "the request must identify a topic: set the name or topic_id field")
	}
}

// describeAtMetadataLeader forwards a Describe request for a topic that this node does not know,
// because the topic may have just been created. It returns nil if the metadata leader cannot
// describe the topic either.
func (s *TopicAdmin) describeAtMetadataLeader(
	ctx context.Context, req *multiraftv1.DescribeRequest, lookupErr error,
) *multiraftv1.DescribeResponse {
	if r := reason.FromError(lookupErr); r != reason.UnknownTopic && r != reason.NoLeader {
		return nil
	}
	resp, _ := request.QueryMetadataLeader[multiraftv1.DescribeResponse](ctx, s.deps.Routes, req)
	return resp
}

// selectPartitions validates the requested partition numbers and returns them sorted, without
// duplicates. An empty request selects all partitions.
func selectPartitions(t *metav1.Topic, requested []uint32) ([]uint32, error) {
	if len(requested) == 0 {
		all := make([]uint32, len(t.GetPartitions()))
		for i := range all {
			all[i] = uint32(i)
		}
		return all, nil
	}

	requested = slices.Clone(requested)
	slices.Sort(requested)
	requested = slices.Compact(requested)
	if last := requested[len(requested)-1]; int64(last) >= int64(len(t.GetPartitions())) {
		return nil, request.UnknownPartition(t, last)
	}
	return requested, nil
}

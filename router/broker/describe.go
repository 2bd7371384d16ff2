package broker

import (
	"context"
	"slices"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
)

// Describe looks up a topic and returns its config and the leader of each partition.
func (s *TopicAdmin) Describe(
	ctx context.Context, req *multiraftv1.DescribeRequest,
) (*multiraftv1.DescribeResponse, error) {
	if err := s.callTracker.BeginReadCall(); err != nil {
		return nil, err
	}
	defer s.callTracker.EndReadCall()
	ctx, cancel := WithDefaultTimeout(ctx)
	defer cancel()
	resp, err := s.describeTopic(ctx, req)
	return resp, toClientError(s.backend, err)
}

func (s *TopicAdmin) describeTopic(
	ctx context.Context, req *multiraftv1.DescribeRequest,
) (*multiraftv1.DescribeResponse, error) {
	table := s.backend.Table()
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
	resp := &multiraftv1.DescribeResponse{
		Name:            topic.GetName(),
		TopicId:         topic.GetTopicId(),
		RecordBytesMax:  s.validator.recordBytesMax(topic.GetTopicId()),
		RetentionMs:     retention.GetRetentionMs(),
		RetentionBytes:  retention.GetRetentionBytes(),
		Settings:        toAPISettings(topic.GetConfig().GetSettings()),
		Compacting:      topic.GetConfig().GetCompacting(),
		TakesCompressed: s.validator.clusterSupportsCompression(),
	}

	for _, n := range m.Nodes() {
		resp.Nodes = append(resp.Nodes, &multiraftv1.NodeAddress{
			NodeId:     n.GetNodeId(),
			ClientAddr: n.GetClientAddr(),
			Rack:       n.GetRack(),
		})
	}

	resp.Partitions = s.statusCollector.partitionInfos(ctx, topic, partitions)
	if req.GetLinearizable() {
		err = s.toNoLeaderError(s.statusCollector.fillLinearizableOffsets(ctx, topic, resp.Partitions,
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
	f := ClassifyError(err, s.backend.Table().Meta)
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
		return nil, errUnknownTopic(table, "no topic named %.80q", by.Name)
	case *multiraftv1.DescribeRequest_TopicId:
		if t, ok := table.Meta.Topic(by.TopicId); ok {
			return t, nil
		}
		return nil, errUnknownTopicID(table, by.TopicId)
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
	resp, _ := queryMetadataLeader[multiraftv1.DescribeResponse](ctx, s.routeFinder, req)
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
		return nil, errUnknownPartition(t, last)
	}
	return requested, nil
}

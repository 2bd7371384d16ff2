package clienttest

import (
	"cmp"
	"context"
	"slices"
	"strconv"

	"google.golang.org/grpc/codes"

	"github.com/multiraftd/multiraftd/internal/clusterversion"
	"github.com/multiraftd/multiraftd/internal/healthkind"
	"github.com/multiraftd/multiraftd/internal/topicsetting"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

type adminService struct {
	multiraftv1.UnimplementedAdminServiceServer
	cluster *Cluster
	nodeID  uint64
}

func (s *adminService) CreateTopic(
	_ context.Context, req *multiraftv1.CreateTopicRequest,
) (*multiraftv1.CreateTopicResponse, error) {
	s.cluster.mu.Lock()
	defer s.cluster.mu.Unlock()

	if len(req.GetRequestId()) != 16 || req.GetName() == "" || req.GetPartitions() == 0 {
		return nil, toStatusError(newAppendError(codes.InvalidArgument, "INVALID_ARGUMENT",
			"invalid request ID, topic name or partition count", 0))
	}

	if id, ok := s.cluster.topicIDByCreateRequestID[string(req.GetRequestId())]; ok {
		return &multiraftv1.CreateTopicResponse{
			TopicId:      id,
			Ready:        true,
			FirstOffsets: s.cluster.topicByID(id).initialLogStartOffsets,
		}, nil
	}

	if int(req.GetReplicas()) > len(s.cluster.nodes) {
		return nil, toStatusError(newAppendError(codes.FailedPrecondition, "NOT_ENOUGH_NODES",
			"the replication factor exceeds the number of nodes", 0))
	}
	if s.cluster.topics[req.GetName()] != nil {
		return nil, toStatusError(newAppendError(codes.AlreadyExists, "TOPIC_EXISTS", "topic "+req.GetName()+" exists",
			0))
	}
	if why := invalidTopicConfigReason(req); why != "" {
		return nil, toStatusError(newAppendError(codes.InvalidArgument, "INVALID_ARGUMENT", why, 0))
	}

	if req.GetValidateOnly() && s.cluster.clusterVersion >= clusterversion.CompleteCopies {
		return &multiraftv1.CreateTopicResponse{BatchBytesMax: s.cluster.batchBytesMax}, nil
	}

	t := s.cluster.createTopicLocked(req.GetName(), int(req.GetPartitions()))
	t.retention = req.GetRetention()
	t.topicConfigs, t.compactionEnabled = req.GetSettings(), isCompactionRequested(req)
	t.initLogStartOffsets(req.GetFirstOffsets())
	if req.GetRestore() != nil {
		t.restoreState = multiraftv1.RestoreState_RESTORE_STATE_RUNNING
	}

	s.cluster.topicIDByCreateRequestID[string(req.GetRequestId())] = t.id
	if s.cluster.faultToInject(Call{Node: s.nodeID}) == BreakAfter {
		return nil, errConnectionBroken
	}
	return &multiraftv1.CreateTopicResponse{TopicId: t.id, Ready: true, FirstOffsets: t.initialLogStartOffsets}, nil
}

// initLogStartOffsets sets the log start offset of each partition of a new, empty topic.
func (t *topic) initLogStartOffsets(offsets []int64) {
	t.initialLogStartOffsets = offsets
	for i, o := range offsets {
		t.partitions[i].logStartOffset = o
		t.partitions[i].nextOffset = o
	}
}

// invalidTopicConfigReason returns why a topic config in req is invalid, or "" if all are valid.
// This fake cluster checks only min.insync.replicas.
func invalidTopicConfigReason(req *multiraftv1.CreateTopicRequest) string {
	for _, set := range req.GetSettings() {
		n, err := strconv.Atoi(set.GetValue())
		if set.GetName() == topicsetting.MinInsyncReplicas && (err != nil || n > int(req.GetReplicas()/2+1)) {
			return "settings: min.insync.replicas cannot be " + set.GetValue()
		}
	}
	return ""
}

func (s *adminService) AlterTopic(
	_ context.Context, req *multiraftv1.AlterTopicRequest,
) (*multiraftv1.AlterTopicResponse, error) {
	s.cluster.mu.Lock()
	defer s.cluster.mu.Unlock()

	t := s.cluster.topicByID(req.GetTopicId())
	if t == nil {
		return nil, toStatusError(newAppendError(codes.NotFound, "UNKNOWN_TOPIC", "no such topic", 0))
	}

	r := &multiraftv1.Retention{
		RetentionMs:    t.retention.GetRetentionMs(),
		RetentionBytes: t.retention.GetRetentionBytes(),
	}
	if req.RetentionMs != nil {
		r.RetentionMs = req.GetRetentionMs()
	}
	if req.RetentionBytes != nil {
		r.RetentionBytes = req.GetRetentionBytes()
	}

	t.retention = r
	t.restoreState = max(t.restoreState, req.GetRestoreState())
	if req.Compacting != nil {
		t.compactionEnabled = req.GetCompacting()
	}
	if req.Replicas != nil {
		s.cluster.nodes.setReplicationFactor(t, int(req.GetReplicas()))
	}

	return &multiraftv1.AlterTopicResponse{
		TopicId:    t.id,
		Retention:  r,
		Replicas:   uint32(s.cluster.nodes.replicationFactor(t)),
		Compacting: t.compactionEnabled,
	}, nil
}

func (s *adminService) AddPartitions(
	_ context.Context, req *multiraftv1.AddPartitionsRequest,
) (*multiraftv1.AddPartitionsResponse, error) {
	s.cluster.mu.Lock()
	defer s.cluster.mu.Unlock()

	t := s.cluster.topicByID(req.GetTopicId())
	switch {
	case t == nil:
		return nil, toStatusError(newAppendError(codes.NotFound, "UNKNOWN_TOPIC", "no such topic", 0))
	case int(req.GetPartitions()) < len(t.partitions):
		return nil, toStatusError(newAppendError(codes.InvalidArgument, "INVALID_ARGUMENT",
			"partitions: the partition count cannot be reduced", 0))
	}

	s.cluster.addPartitions(t, int(req.GetPartitions()))
	return &multiraftv1.AddPartitionsResponse{TopicId: t.id, Partitions: uint32(len(t.partitions)), Ready: true}, nil
}

func (s *adminService) DeleteTopic(
	_ context.Context, req *multiraftv1.DeleteTopicRequest,
) (*multiraftv1.DeleteTopicResponse, error) {
	s.cluster.mu.Lock()
	defer s.cluster.mu.Unlock()

	resp := &multiraftv1.DeleteTopicResponse{TopicId: req.GetTopicId(), WasDeleted: true}
	switch t := s.cluster.topicByID(req.GetTopicId()); {
	case t != nil:
		s.cluster.deleteTopicLocked(t.name)
		resp.WasDeleted = false
		if !req.GetNow() {
			s.cluster.deletedTopics = append(s.cluster.deletedTopics, t)
			resp.KeptMs = s.cluster.undeletePeriodMillis
		}
	case req.GetNow() && s.cluster.purgeDeletedTopic(req.GetTopicId()):
		resp.WasDeleted = false
	case req.GetTopicId() == 0 || req.GetTopicId() > s.cluster.lastTopicID:
		return nil, toStatusError(newAppendError(codes.NotFound, "UNKNOWN_TOPIC", "no such topic", 0))
	}

	if s.cluster.faultToInject(Call{Node: s.nodeID}) == BreakAfter {
		return nil, errConnectionBroken
	}
	return resp, nil
}

func (s *adminService) ListTopics(
	context.Context, *multiraftv1.ListTopicsRequest,
) (*multiraftv1.ListTopicsResponse, error) {
	s.cluster.mu.Lock()
	defer s.cluster.mu.Unlock()

	resp := &multiraftv1.ListTopicsResponse{ClusterVersion: s.cluster.clusterVersion}
	for _, t := range s.cluster.topics {
		resp.Topics = append(resp.Topics, &multiraftv1.TopicSummary{
			Name:       t.name,
			TopicId:    t.id,
			Partitions: uint32(len(t.partitions)),
			Replicas:   uint32(s.cluster.nodes.replicationFactor(t)),
			Retention:  t.retention,
			Settings:   t.topicConfigs,
			Compacting: t.compactionEnabled,

			RestoreState: t.restoreState,
		})
	}

	slices.SortFunc(resp.Topics, func(a, b *multiraftv1.TopicSummary) int {
		return cmp.Compare(a.GetName(), b.GetName())
	})
	return resp, nil
}

func (s *adminService) ClusterStatus(
	context.Context, *multiraftv1.ClusterStatusRequest,
) (*multiraftv1.ClusterStatusResponse, error) {
	s.cluster.mu.Lock()
	defer s.cluster.mu.Unlock()

	resp := &multiraftv1.ClusterStatusResponse{
		ClusterId:      s.cluster.clusterID,
		MetadataLeader: 1,
		Groups:         1,
		Version:        s.cluster.clusterVersion,
	}

	for _, n := range s.cluster.nodes {
		resp.Nodes = append(resp.Nodes, &multiraftv1.NodeInfo{
			NodeId:     n.id,
			ClientAddr: n.addr,
			PeerAddr:   n.addr,
			Alive:      n.server != nil,
			Replicas:   1,
		})
	}

	return resp, nil
}

func (s *adminService) ClusterHealth(
	context.Context, *multiraftv1.ClusterHealthRequest,
) (*multiraftv1.ClusterHealthResponse, error) {
	s.cluster.mu.Lock()
	defer s.cluster.mu.Unlock()

	resp := &multiraftv1.ClusterHealthResponse{Healthy: true}
	for _, n := range s.cluster.nodes {
		if n.server == nil {
			resp.Healthy = false
			resp.Reasons = append(resp.Reasons, &multiraftv1.HealthReason{
				Kind: healthkind.NodeDown,
				What: "a node is down",
				Why:  "the node does not respond",
				Try:  "start the node",
			})
		}
	}

	return resp, nil
}

func (s *adminService) DescribeGroup(
	_ context.Context, req *multiraftv1.DescribeGroupRequest,
) (*multiraftv1.DescribeGroupResponse, error) {
	s.cluster.mu.Lock()
	defer s.cluster.mu.Unlock()

	if req.GetGroupId() != 1 {
		return nil, toStatusError(newAppendError(codes.NotFound, "UNKNOWN_GROUP", "no such Raft group", 0))
	}

	resp := &multiraftv1.DescribeGroupResponse{GroupId: 1}
	for _, n := range s.cluster.nodes {
		resp.Replicas = append(resp.Replicas, &multiraftv1.ReplicaStatus{
			GroupId:   1,
			NodeId:    n.id,
			ReplicaId: n.id,
			Term:      2,
			Leader:    1,
			Role:      multiraftv1.ReplicaRole_REPLICA_ROLE_FOLLOWER,
			LastIndex: 9,
			Commit:    9,
			Applied:   9,
			Hash:      0xabc,
			Voters:    s.cluster.nodes.ids(),
			Quiet:     true,
			Detail:    s.fakeReplicaDetail(n.id),
		})

		if n.id == 1 {
			resp.Replicas[len(resp.Replicas)-1].Role = multiraftv1.ReplicaRole_REPLICA_ROLE_LEADER
		}
	}

	return resp, nil
}

// fakeReplicaDetail returns fixed Raft details for the replica on the given node. Node 1 is always
// the leader: every replica has voted for it, and only node 1 reports replication progress.
func (s *adminService) fakeReplicaDetail(node uint64) *multiraftv1.ReplicaDetail {
	d := &multiraftv1.ReplicaDetail{
		Vote: 1,
		Entries: []*multiraftv1.EntrySummary{{
			Index:   9,
			Term:    2,
			Kind:    "appends",
			Appends: 3,
			Bytes:   120,
			TimeMs:  1_700_000_000_000,
		}},
	}

	for _, id := range s.cluster.nodes.ids() {
		m := &multiraftv1.MemberProgress{ReplicaId: id, NodeId: id, Voter: true}
		if node == 1 {
			m.State = multiraftv1.MemberState_MEMBER_STATE_REPLICATE
			m.Match = 9
			m.Next = 10
			m.Active = true
		}
		d.Members = append(d.Members, m)
	}

	return d
}

// DescribeRegistry reports that the node has no schema registry.
func (s *adminService) DescribeRegistry(
	context.Context, *multiraftv1.DescribeRegistryRequest,
) (*multiraftv1.DescribeRegistryResponse, error) {
	return new(multiraftv1.DescribeRegistryResponse), nil
}

// DescribeClusterDefaults reports that no cluster-wide default is set.
func (s *adminService) DescribeClusterDefaults(
	context.Context, *multiraftv1.DescribeClusterDefaultsRequest,
) (*multiraftv1.DescribeClusterDefaultsResponse, error) {
	return new(multiraftv1.DescribeClusterDefaultsResponse), nil
}

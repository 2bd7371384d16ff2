package inspect

import (
	"context"
	"slices"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/broker/traffic"
	"github.com/multiraftd/multiraftd/router/reason"
)

// DescribeTraffic returns the sizes, rates and last use of the topics that the caller may describe.
func (s *StatusReporter) DescribeTraffic(
	ctx context.Context, req *multiraftv1.DescribeTrafficRequest,
) (*multiraftv1.DescribeTrafficResponse, error) {
	if err := s.deps.CallTracker.BeginCall(); err != nil {
		return nil, err
	}
	defer s.deps.CallTracker.EndCall()

	meta := s.deps.Backend.Table().Meta
	topics, err := s.selectTopics(ctx, meta, req.GetTopic())
	if err != nil {
		return nil, err
	}

	resp := new(multiraftv1.DescribeTrafficResponse)
	responses := s.queryLiveNodes(ctx, &multiraftv1.NodeStatusRequest{Traffic: req})
	reports := trafficReports{
		replicas: map[uint64][]reportedReplica{}, clients: map[uint64][]*metav1.TopicClient{},
	}
	for _, n := range meta.Nodes() {
		report := responses[raftcore.NodeID(n.GetNodeId())].GetTraffic()
		if report == nil {
			resp.MissingNodes = append(resp.MissingNodes, n.GetNodeId())
			continue
		}

		node := &multiraftv1.NodeTraffic{NodeId: n.GetNodeId()}
		resp.Nodes = append(resp.Nodes, node)
		reports.add(node, report)
	}

	for _, t := range topics {
		topic, partitions := reports.sum(t)
		resp.Topics = append(resp.Topics, topic)
		if req.GetWithPartitions() {
			resp.Partitions = append(resp.Partitions, partitions...)
		}

		stored, recent := meta.TopicClients(t.GetTopicId()), reports.clients[t.GetTopicId()]
		setLastUse(topic, stored)
		setLastUse(topic, recent)
		if req.GetTopic() != "" {
			s.listClientsOf(ctx, topic, metadata.LatestTopicClients(stored, recent))
		}
	}
	return resp, nil
}

// selectTopics returns the named topic, or without a name all that the caller may describe.
func (s *StatusReporter) selectTopics(
	ctx context.Context, meta *metadata.State, name string,
) (topics []*metav1.Topic, err error) {
	if name != "" {
		t, exists := meta.TopicByName(name)
		if !exists {
			return nil, reason.Errorf(reason.UnknownTopic, "topic %.300q does not exist", name)
		}
		return []*metav1.Topic{t}, nil
	}

	for t := range meta.TopicsByName() {
		if s.deps.Config.Authorizer.Sees(ctx, acl.Resource{Kind: acl.Topic, Name: t.GetName()}) {
			topics = append(topics, t)
		}
	}
	return topics, nil
}

func setLastUse(topic *multiraftv1.TopicTraffic, clients []*metav1.TopicClient) {
	for _, c := range clients {
		if c.GetIsConsumer() {
			topic.LastConsumedMs = max(topic.GetLastConsumedMs(), c.GetTimeMs())
		} else {
			topic.LastProducedMs = max(topic.GetLastProducedMs(), c.GetTimeMs())
		}
	}
}

// listClientsOf names other users only to a caller who may describe the cluster.
func (s *StatusReporter) listClientsOf(
	ctx context.Context, topic *multiraftv1.TopicTraffic, clients []*metav1.TopicClient,
) {
	seesAll := s.deps.Config.Authorizer.Sees(ctx, acl.ClusterResource)
	user := access.ClientText(access.UserFromContext(ctx))
	for _, c := range clients {
		if !seesAll && (user == "" || c.GetUser() != user) {
			topic.HiddenClients++
			continue
		}

		topic.Clients = append(topic.Clients, &multiraftv1.TopicClient{
			TopicId: c.GetTopicId(), User: c.GetUser(), ClientId: c.GetClientId(), IsConsumer: c.GetIsConsumer(),
			TimeMs: c.GetTimeMs(),
		})
	}
}

// trafficReports holds the reports of all nodes, by Raft group ID and by topic ID.
type trafficReports struct {
	replicas map[uint64][]reportedReplica
	clients  map[uint64][]*metav1.TopicClient
}

type reportedReplica struct {
	*multiraftv1.ReplicaTraffic
	node *multiraftv1.NodeTraffic
}

func (all trafficReports) add(node *multiraftv1.NodeTraffic, report *multiraftv1.TrafficReport) {
	for _, r := range report.GetReplicas() {
		all.replicas[r.GetGroupId()] = append(all.replicas[r.GetGroupId()], reportedReplica{r, node})
	}
	for _, c := range traffic.ToMetadata(report.GetClients()) {
		all.clients[c.GetTopicId()] = append(all.clients[c.GetTopicId()], c)
	}
}

// sum returns the size and rates of a topic, and its partitions that have traffic. It also adds the topic
// to the nodes' sums.
func (all trafficReports) sum(
	t *metav1.Topic,
) (topic *multiraftv1.TopicTraffic, partitions []*multiraftv1.PartitionTraffic) {
	topic = &multiraftv1.TopicTraffic{Name: t.GetName(), TopicId: t.GetTopicId(), Size: new(multiraftv1.TopicSize)}
	for i, p := range t.GetPartitions() {
		partition := &multiraftv1.PartitionTraffic{Topic: t.GetName(), Partition: uint32(i)}
		var latest reportedReplica
		for _, r := range all.replicas[p.GetGroupId()] {
			partition.Rates = traffic.AddRates(partition.GetRates(), r.GetRates())
			r.node.Rates = traffic.AddRates(r.node.GetRates(), r.GetRates())
			if r.GetSize() != nil && (latest.node == nil || r.isAheadOf(latest)) {
				latest = r
			}
		}

		if latest.GetLedTerm() > 0 {
			partition.Leader = latest.node.GetNodeId()
			latest.node.Leaders++
		}
		if partition.GetRates() != nil {
			topic.Rates = traffic.AddRates(topic.GetRates(), partition.GetRates())
			partitions = append(partitions, partition)
		}

		if latest.node == nil || topic.GetSize() == nil {
			topic.Size = nil
			continue
		}
		topic.Size.Bytes += latest.GetSize().GetBytes()
		topic.Size.RemoteBytes += latest.GetSize().GetRemoteBytes()
		topic.Size.Offsets += latest.GetSize().GetOffsets()
	}
	return topic, partitions
}

// isAheadOf prefers the latest leader, and otherwise the replica with more records.
func (r reportedReplica) isAheadOf(other reportedReplica) bool {
	if r.GetLedTerm() != other.GetLedTerm() {
		return r.GetLedTerm() > other.GetLedTerm()
	}
	return r.GetHighWatermark() > other.GetHighWatermark()
}

// localTraffic returns nil if req is nil.
func (s *Collector) localTraffic(req *multiraftv1.DescribeTrafficRequest) *multiraftv1.TrafficReport {
	if req == nil {
		return nil
	}

	table, report := s.backend.Table(), new(multiraftv1.TrafficReport)
	groups := table.Groups()
	topic, exists := table.Meta.TopicByName(req.GetTopic())
	if exists {
		groups = slices.Grow([]raftcore.GroupID(nil), len(topic.GetPartitions()))
		for _, p := range topic.GetPartitions() {
			groups = append(groups, raftcore.GroupID(p.GetGroupId()))
		}
	} else if req.GetTopic() != "" {
		return report
	}

	rates := s.traffic.Rates()
	for _, g := range groups {
		r := &multiraftv1.ReplicaTraffic{GroupId: uint64(g), Rates: rates[g]}
		if h, isHosted := table.Replica(g); isHosted {
			if st := h.Status.Load(); st != nil && st.Failure == "" && st.Applied > 0 {
				r.HighWatermark = int64(st.HighWatermark)
				r.Size = &multiraftv1.TopicSize{
					Bytes: st.Bytes, RemoteBytes: st.Tiering.Bytes, Offsets: int64(st.HighWatermark - st.LogStart),
				}
				if st.Role == raftcore.Leader {
					r.LedTerm = st.Term
				}
			}
			report.Replicas = append(report.Replicas, r)
		}
	}

	report.Clients = s.traffic.Uses(topic.GetTopicId())
	return report
}

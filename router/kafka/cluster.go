package kafka

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strconv"
	"time"

	"github.com/google/uuid"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/router/broker"
)

// brokerList is a snapshot of the nodes that have a Kafka address for this listener. Each response
// uses a single snapshot, so that it never names a leader or controller that is missing from its
// broker list.
type brokerList struct {
	// available and fenced are sorted by node ID. "Fenced" is Kafka's term for a broker that is down.
	available, fenced []kmsg.MetadataResponseBroker
	controllerID      int32 // the broker to report as the controller: an available one, or -1
}

func (l brokerList) isAvailable(id int32) bool {
	_, found := slices.BinarySearchFunc(l.available, id, func(b kmsg.MetadataResponseBroker, id int32) int {
		return int(b.NodeID) - int(id)
	})
	return found
}

// listBrokers divides the brokers into available and fenced (down) ones. Admin clients send some
// requests to every available broker, and fail if one of them is down.
//
// A node that cannot reach a majority reports no broker as fenced, because the node itself may be
// cut off. If it listed only itself, its clients would discard the addresses of the healthy nodes.
func (h *metadataHandler) listBrokers() brokerList {
	list := brokerList{controllerID: -1}
	reachesMajority := h.reachesMetadataMajority()
	for _, n := range h.broker.Table().Meta.Nodes() {
		b, ok := h.metadataLookup.brokerForNode(n)
		switch {
		case !ok:
		case reachesMajority && !h.broker.Alive(raftcore.NodeID(n.GetNodeId())):
			list.fenced = append(list.fenced, b)
		default:
			list.available = append(list.available, b)
		}
	}

	// Report the metadata leader as the controller. If that leader has no Kafka address, report
	// this node instead, because every node forwards admin requests to the metadata leader.
	switch leader := h.metadataLookup.metadataLeader(); {
	case leader == 0 || !h.broker.Alive(raftcore.NodeID(leader)):
	case list.isAvailable(int32(leader)):
		list.controllerID = int32(leader)
	case list.isAvailable(int32(h.broker.Node())):
		list.controllerID = int32(h.broker.Node())
	}

	return list
}

// reachesMetadataMajority reports whether this node has recently received messages from a majority
// of the voters of the metadata Raft group.
func (h *metadataHandler) reachesMetadataMajority() bool {
	replica, ok := h.broker.Table().Hosted(raftcore.MetadataGroup)
	if !ok || replica.Board.Load() == nil {
		return false
	}

	voters := replica.Board.Load().Voters
	alive := 0
	for _, n := range voters {
		if h.broker.Alive(n) {
			alive++
		}
	}
	return alive > len(voters)/2
}

// advertisedAddrs returns the Kafka address that each node advertises for this listener. It skips
// nodes that have none.
func (c *metadataLookup) advertisedAddrs() (addrs []string) {
	for _, n := range c.broker.Table().Meta.Nodes() {
		if c.listenerIndex < len(n.GetKafkaAddrs()) {
			addrs = append(addrs, n.GetKafkaAddrs()[c.listenerIndex])
		}
	}
	return addrs
}

// The endpoint types of DescribeCluster. Only brokers can be described, because controllers have no
// separate listener.
const (
	endpointTypeBroker     = 1
	endpointTypeController = 2
)

func (h *metadataHandler) describeCluster(ctx context.Context, req *kmsg.DescribeClusterRequest) kmsg.Response {
	resp := kmsg.NewPtrDescribeClusterResponse()
	if req.EndpointType == endpointTypeController {
		resp.ErrorCode = kerr.MismatchedEndpointType.Code
		resp.ErrorMessage = kmsg.StringPtr("multiraftd has no separate controller listener: use --bootstrap-server")
		return resp
	}

	if req.EndpointType != endpointTypeBroker {
		resp.ErrorCode = kerr.UnsupportedEndpointType.Code
		resp.ErrorMessage = kmsg.StringPtr(fmt.Sprintf("unknown endpoint type %d", req.EndpointType))
		return resp
	}

	if req.IncludeClusterAuthorizedOperations {
		resp.ClusterAuthorizedOperations = h.authorizedClusterOperations(ctx)
	}

	list := h.listBrokers()
	resp.ClusterID = h.broker.Cluster()
	resp.ControllerID = list.controllerID
	add := func(brokers []kmsg.MetadataResponseBroker, fenced bool) {
		for _, b := range brokers {
			resp.Brokers = append(resp.Brokers, kmsg.DescribeClusterResponseBroker{
				NodeID:   b.NodeID,
				Host:     b.Host,
				Port:     b.Port,
				Rack:     b.Rack,
				IsFenced: fenced,
			})
		}
	}

	add(list.available, false)
	if req.IncludeFencedBrokers {
		add(list.fenced, true)
	}
	return resp
}

// authorizedClusterOperations returns the operations that the caller may perform on the cluster, as
// a bit field. As in Kafka, it is empty for a caller who may not describe the cluster.
func (h *metadataHandler) authorizedClusterOperations(ctx context.Context) int32 {
	bits := h.authorizer.authorizedOperations(ctx, acl.ClusterResource)
	if bits&(1<<acl.Describe) == 0 {
		return 0
	}
	return bits
}

const (
	// metadataTopicName is the name by which DescribeQuorum identifies the metadata Raft group.
	metadataTopicName = "__cluster_metadata"
	// peerListenerName is the listener name under which DescribeQuorum reports peer addresses.
	peerListenerName = "PEER"
	// describeQuorumTimeout is how long DescribeQuorum waits for a metadata leader and its response.
	describeQuorumTimeout = 3 * time.Second
)

// describeQuorum describes the metadata Raft group, as its leader sees it. Raft log indexes take
// the place of offsets, and learners are reported as observers.
func (h *metadataHandler) describeQuorum(ctx context.Context, req *kmsg.DescribeQuorumRequest) kmsg.Response {
	resp := kmsg.NewPtrDescribeQuorumResponse()
	if err := h.authorizer.authorizeCluster(ctx, req); err != nil {
		resp.ErrorCode, resp.ErrorMessage = codeAndMessage(err)
		return resp
	}

	t := req.Topics
	if len(t) != 1 || t[0].Topic != metadataTopicName || len(t[0].Partitions) != 1 ||
		t[0].Partitions[0].Partition != 0 {
		return quorumErrorResponse(req, kerr.UnknownTopicOrPartition,
			"DescribeQuorum must name only partition 0 of "+metadataTopicName)
	}

	ctx, cancel := context.WithTimeout(ctx, describeQuorumTimeout)
	defer cancel()

	quorum, err := h.broker.MetadataQuorum(ctx)
	if err != nil {
		return quorumErrorResponse(req, kerr.NotLeaderForPartition, err.Error())
	}

	p := kmsg.NewDescribeQuorumResponseTopicPartition()
	p.LeaderID = int32(quorum.Leader)
	p.LeaderEpoch = leaderEpoch(quorum.Term)
	p.HighWatermark = int64(quorum.CommitIndex)

	meta := h.broker.Table().Meta
	now := time.Now()
	for _, m := range quorum.Members {
		n, _ := meta.Node(m.Node) // nil if the node was just removed; its addresses are then omitted
		state := describeQuorumMember(m, n, quorum.CommitIndex, now)
		if !m.Voter && m.Node != quorum.Leader { // kafka-metadata-quorum expects the leader among the voters
			p.Observers = append(p.Observers, state)
			continue
		}

		p.CurrentVoters = append(p.CurrentVoters, state)
		resp.Nodes = append(resp.Nodes, kmsg.DescribeQuorumResponseNode{
			NodeID:    state.ReplicaID,
			Listeners: peerListeners(n),
		})
	}

	resp.Topics = []kmsg.DescribeQuorumResponseTopic{{
		Topic:      metadataTopicName,
		Partitions: []kmsg.DescribeQuorumResponseTopicPartition{p},
	}}
	return resp
}

// quorumErrorResponse returns the same error for every partition that req names.
func quorumErrorResponse(req *kmsg.DescribeQuorumRequest, code *kerr.Error, message string) kmsg.Response {
	resp := kmsg.NewPtrDescribeQuorumResponse()
	for _, t := range req.Topics {
		got := kmsg.DescribeQuorumResponseTopic{Topic: t.Topic}
		for _, p := range t.Partitions {
			got.Partitions = append(got.Partitions, kmsg.DescribeQuorumResponseTopicPartition{
				Partition:    p.Partition,
				ErrorCode:    code.Code,
				ErrorMessage: &message,
			})
		}
		resp.Topics = append(resp.Topics, got)
	}
	return resp
}

// describeQuorumMember converts the replication progress of a metadata Raft group member to a
// DescribeQuorum entry. The leader does not record when a member last responded or caught up. Each
// of these timestamps is therefore either the current time or -1 (unknown).
func describeQuorumMember(
	m broker.QuorumMember, n *metav1.Node, commit raftcore.Index, now time.Time,
) kmsg.DescribeQuorumResponseTopicPartitionReplicaState {
	state := kmsg.NewDescribeQuorumResponseTopicPartitionReplicaState()
	state.ReplicaID = int32(m.Node)
	state.LogEndOffset = -1
	if id, err := uuid.Parse(n.GetStoreId()); err == nil {
		state.ReplicaDirectoryID = id
	}
	if m.LastIndex > 0 {
		state.LogEndOffset = int64(m.LastIndex)
	}
	if m.Reachable {
		state.LastFetchTimestamp = now.UnixMilli()
	}
	if m.Reachable && m.LastIndex >= commit {
		state.LastCaughtUpTimestamp = now.UnixMilli()
	}
	return state
}

// peerListeners returns a node's peer address as a listener, or nil if it has no valid address.
func peerListeners(n *metav1.Node) []kmsg.DescribeQuorumResponseNodeListener {
	host, port, err := net.SplitHostPort(n.GetPeerAddr())
	number, badPort := strconv.ParseUint(port, 10, 16)
	if err != nil || badPort != nil {
		return nil
	}
	return []kmsg.DescribeQuorumResponseNodeListener{{Name: peerListenerName, Host: host, Port: uint16(number)}}
}

// describeLogDirs reports the size of each partition that has a replica on this node. A node has
// one log directory. The directory of a draining node is cordoned: it receives no new replicas.
func (h *metadataHandler) describeLogDirs(ctx context.Context, req *kmsg.DescribeLogDirsRequest) kmsg.Response {
	resp := kmsg.NewPtrDescribeLogDirsResponse()
	if err := h.authorizer.authorizeCluster(ctx, req); err != nil {
		resp.ErrorCode = errorCode(err)
		return resp
	}

	free, total := h.broker.DiskBytes()
	self, _ := h.broker.Table().Meta.Node(raftcore.NodeID(h.broker.Node())) // nil if this node was removed
	dir := kmsg.NewDescribeLogDirsResponseDir()
	dir.Dir = logDirName(h.dataDir)
	dir.TotalBytes = int64(total)
	dir.UsableBytes = int64(free)
	dir.IsCordoned = self.GetState() == metav1.NodeState_NODE_STATE_DRAINING

	requested := map[string][]int32{}
	for _, t := range req.Topics {
		requested[t.Topic] = append(requested[t.Topic], t.Partitions...)
	}

	// Omit partitions that do not exist or that the caller may not describe, because the response
	// has no per-partition error.
	for _, t := range h.authorizer.describableTopics(ctx) {
		numbers := requested[t.GetName()]
		if req.Topics == nil {
			numbers = allPartitionNumbers(len(t.GetPartitions()))
		}
		slices.Sort(numbers)
		if sizes := h.localPartitionSizes(t, slices.Compact(numbers)); len(sizes) > 0 {
			dir.Topics = append(dir.Topics, kmsg.DescribeLogDirsResponseDirTopic{Topic: t.GetName(), Partitions: sizes})
		}
	}

	resp.Dirs = []kmsg.DescribeLogDirsResponseDir{dir}
	return resp
}

// localPartitionSizes returns the sizes of the given partitions of t. It omits a partition that
// does not exist or has no replica on this node.
func (h *metadataHandler) localPartitionSizes(
	t *metav1.Topic, numbers []int32,
) (sizes []kmsg.DescribeLogDirsResponseDirTopicPartition) {
	for _, n := range numbers {
		if n < 0 || int(n) >= len(t.GetPartitions()) {
			continue
		}
		if bytes, ok := h.broker.RecordBytes(t.GetPartitions()[n]); ok {
			sizes = append(sizes, kmsg.DescribeLogDirsResponseDirTopicPartition{Partition: n, Size: bytes})
		}
	}
	return sizes
}

func allPartitionNumbers(n int) []int32 {
	all := make([]int32, n)
	for i := range all {
		all[i] = int32(i)
	}
	return all
}

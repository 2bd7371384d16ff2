package kafka

import (
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/raftcore/coordinator"
	"github.com/multiraftd/multiraftd/router/broker"
	"github.com/multiraftd/multiraftd/router/reason"
)

// metadataHandler serves the requests that describe the cluster and locate leaders and coordinators.
type metadataHandler struct {
	broker      *broker.Direct
	auth        *authorizer
	catalog     *catalog
	topics      *topicHandler // creates topics on first use
	autoCreates bool
	dataDir     string
}

// epochOf is a leader's epoch: the term of its leadership.
func epochOf(term uint64) int32 { return int32(min(term, math.MaxInt32)) }

// partitionBytes is what a partition takes in an answer, with its replicas, and while that is made.
const partitionBytes = 256

// When leadership is handed over, as it is soon after a topic's creation, a partition has no leader for some milliseconds. Clients
// would ask again, but some go where they are sent, and -1 is nowhere. So an answer waits for leaders, and no longer than this, since
// what the client has asked for meanwhile waits too.
const (
	handoverTimeout = 100 * time.Millisecond
	handoverLook    = 5 * time.Millisecond
)

// metadata says where the nodes are, and which of them lead what. Nodes without an address at this door are none to Kafka's
// clients.
func (h *metadataHandler) metadata(ctx context.Context, c *conn, req *kmsg.MetadataRequest) kmsg.Response {
	resp := kmsg.NewPtrMetadataResponse()
	resp.ClusterID, resp.ControllerID = kmsg.StringPtr(h.broker.Cluster()), -1
	known := map[uint64]bool{}
	for _, n := range h.broker.Table().Meta.Nodes() {
		if b, ok := h.catalog.brokerOf(n); ok {
			resp.Brokers, known[n.GetNodeId()] = append(resp.Brokers, b), true
		}
	}
	if l := h.catalog.metadataLeader(); known[l] {
		resp.ControllerID = int32(l)
	}
	var topics []*metav1.Topic
	if req.Topics != nil && (req.Version > 0 || len(req.Topics) > 0) {
		topics, resp.Topics = h.find(ctx, req)
	} else {
		topics = h.auth.topicsSeen(ctx)
	}
	partitions := 0
	for _, t := range topics {
		partitions += len(t.GetPartitions())
	}
	if c.reserve(ctx, partitions*partitionBytes) != nil {
		return nil // the connection has ended
	}
	h.awaitLeaders(ctx, topics)
	for _, t := range topics {
		got := h.describe(t, known)
		if req.IncludeTopicAuthorizedOperations {
			got.AuthorizedOperations = h.auth.operations(ctx, acl.Resource{Kind: acl.Topic, Name: t.GetName()})
		}
		resp.Topics = append(resp.Topics, got)
	}
	if req.IncludeClusterAuthorizedOperations {
		resp.AuthorizedOperations = h.auth.operations(ctx, acl.TheCluster)
	}
	return resp
}

// awaitLeaders returns when all partitions of some topics have a leader, or it has waited long enough.
func (h *metadataHandler) awaitLeaders(ctx context.Context, topics []*metav1.Topic) {
	patience := time.NewTimer(handoverTimeout)
	defer patience.Stop()
	look := time.NewTicker(handoverLook)
	defer look.Stop()
	for _, t := range topics {
		for _, p := range t.GetPartitions() {
			for h.broker.Partition(p).Node == 0 {
				select {
				case <-look.C:
				case <-patience.C:
					return
				case <-ctx.Done():
					return
				}
			}
		}
	}
}

// find returns the topics that a request names, each once, and answers for those that there are not.
func (h *metadataHandler) find(ctx context.Context, req *kmsg.MetadataRequest) (topics []*metav1.Topic, missing []kmsg.MetadataResponseTopic) {
	create, seen := h.autoCreates && (req.AllowAutoTopicCreation || req.Version < 4), map[any]bool{}
	for _, want := range req.Topics {
		t, err := h.auth.lookUp(ctx, req, want.Topic, want.TopicID)
		key := any(want.TopicID)
		if t != nil {
			key = t.GetTopicId()
		} else if want.Topic != nil {
			key = *want.Topic
		}
		if seen[key] {
			continue
		}
		seen[key] = true
		if want.Topic != nil && create && reason.Of(err) == reason.UnknownTopic {
			t, err = h.topics.autoCreate(ctx, *want.Topic)
		}
		if err == nil {
			topics = append(topics, t)
			continue
		}
		got := kmsg.NewMetadataResponseTopic()
		got.Topic, got.TopicID = want.Topic, want.TopicID
		got.ErrorCode, _ = describeProblem(err)
		missing = append(missing, got)
	}
	return topics, missing
}

func (h *metadataHandler) describe(t *metav1.Topic, known map[uint64]bool) kmsg.MetadataResponseTopic {
	got := kmsg.NewMetadataResponseTopic()
	got.Topic, got.TopicID = kmsg.StringPtr(t.GetName()), h.catalog.topicID(t.GetTopicId())
	for i, p := range t.GetPartitions() {
		got.Partitions = append(got.Partitions, h.describePartition(int32(i), h.broker.Partition(p), known))
	}
	return got
}

// describePartition lists the replica first that should lead, as tools expect. Those that a move is adding are replicas too, as in
// Kafka, and in sync from when one leads or the move has ended.
func (h *metadataHandler) describePartition(number int32, v broker.Partition, known map[uint64]bool) kmsg.MetadataResponseTopicPartition {
	p := kmsg.NewMetadataResponseTopicPartition()
	p.Partition, p.Leader, p.LeaderEpoch = number, -1, epochOf(v.Term)
	if known[uint64(v.Node)] {
		p.Leader = int32(v.Node)
	} else {
		p.ErrorCode = kerr.LeaderNotAvailable.Code
	}
	for _, n := range slices.Concat(v.Replicas, v.Adding) {
		p.Replicas = append(p.Replicas, int32(n))
		switch {
		case !h.broker.Alive(n):
			p.OfflineReplicas = append(p.OfflineReplicas, int32(n))
		case n == v.Node || !slices.Contains(v.Adding, n):
			p.ISR = append(p.ISR, int32(n))
		}
	}
	return p
}

// electionPatience is how long a client that looks for coordinators waits for one that is being elected.
const electionPatience = 2 * time.Second

// findCoordinator says which node coordinates consumer groups. Versions below 4 ask for one only.
func (h *metadataHandler) findCoordinator(ctx context.Context, req *kmsg.FindCoordinatorRequest) kmsg.Response {
	ctx, cancel := context.WithTimeout(ctx, electionPatience)
	defer cancel()
	resp := kmsg.NewPtrFindCoordinatorResponse()
	if req.Version < 4 {
		one := h.coordinatorOf(ctx, req, req.CoordinatorKey)
		resp.NodeID, resp.Host, resp.Port, resp.ErrorCode, resp.ErrorMessage = one.NodeID, one.Host, one.Port, one.ErrorCode, one.ErrorMessage
		return resp
	}
	for _, key := range req.CoordinatorKeys {
		resp.Coordinators = append(resp.Coordinators, h.coordinatorOf(ctx, req, key))
	}
	return resp
}

func (h *metadataHandler) coordinatorOf(ctx context.Context, req *kmsg.FindCoordinatorRequest, key string) kmsg.FindCoordinatorResponseCoordinator {
	one := kmsg.NewFindCoordinatorResponseCoordinator()
	one.Key, one.NodeID, one.Port = key, -1, -1
	if req.CoordinatorType != groupType {
		one.ErrorCode, one.ErrorMessage = kerr.InvalidRequest.Code, kmsg.StringPtr(noTransactions)
		return one
	}
	if key == "" {
		one.ErrorCode, one.ErrorMessage = kerr.InvalidGroupID.Code, kmsg.StringPtr(coordinator.ErrInvalidGroup.Error())
		return one
	}
	if err := h.auth.mayGroup(ctx, req, key); err != nil {
		one.ErrorCode, one.ErrorMessage = groupCode(err), kmsg.StringPtr(err.Error())
		return one
	}
	id, err := h.broker.CoordinatorNode(ctx, key)
	n, known := h.broker.Table().Meta.Node(id)
	if b, serves := h.catalog.brokerOf(n); err == nil && known && serves {
		one.NodeID, one.Host, one.Port = b.NodeID, b.Host, b.Port
		return one
	}
	if err == nil {
		err = errors.New("the coordinator of this consumer group has no Kafka listener: start every node with --kafka-addr")
	}
	one.ErrorCode, one.ErrorMessage = kerr.CoordinatorNotAvailable.Code, kmsg.StringPtr(err.Error())
	return one
}

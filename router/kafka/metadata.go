package kafka

import (
	"context"
	"encoding/binary"
	"math"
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
	"github.com/multiraftd/multiraftd/router/api"
	"github.com/multiraftd/multiraftd/router/reason"
)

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
func (c *conn) metadata(ctx context.Context, req *kmsg.MetadataRequest) kmsg.Response {
	resp := kmsg.NewPtrMetadataResponse()
	resp.ClusterID, resp.ControllerID = kmsg.StringPtr(c.Seam.Cluster()), -1
	known := map[uint64]bool{}
	for _, n := range c.Seam.Table().Meta.Nodes() {
		if b, ok := c.broker(n); ok {
			resp.Brokers, known[n.GetNodeId()] = append(resp.Brokers, b), true
		}
	}
	if l := c.metadataLeader(); known[l] {
		resp.ControllerID = int32(l)
	}
	var topics []*metav1.Topic
	if req.Topics != nil && (req.Version > 0 || len(req.Topics) > 0) {
		topics, resp.Topics = c.find(ctx, req)
	} else {
		topics = c.topicsSeen(ctx)
	}
	partitions := 0
	for _, t := range topics {
		partitions += len(t.GetPartitions())
	}
	if c.reserve(ctx, partitions*partitionBytes) != nil {
		return nil // the connection has ended
	}
	c.awaitLeaders(ctx, topics)
	for _, t := range topics {
		got := c.describe(t, known)
		if req.IncludeTopicAuthorizedOperations {
			got.AuthorizedOperations = c.operations(ctx, acl.Resource{Kind: acl.Topic, Name: t.GetName()})
		}
		resp.Topics = append(resp.Topics, got)
	}
	if req.IncludeClusterAuthorizedOperations {
		resp.AuthorizedOperations = c.operations(ctx, acl.TheCluster)
	}
	return resp
}

// awaitLeaders returns when all partitions of some topics have a leader, or it has waited long enough.
func (c *conn) awaitLeaders(ctx context.Context, topics []*metav1.Topic) {
	patience := time.NewTimer(handoverTimeout)
	defer patience.Stop()
	look := time.NewTicker(handoverLook)
	defer look.Stop()
	for _, t := range topics {
		for _, p := range t.GetPartitions() {
			for c.Seam.Partition(p).Node == 0 {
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
func (c *conn) find(ctx context.Context, req *kmsg.MetadataRequest) (topics []*metav1.Topic, missing []kmsg.MetadataResponseTopic) {
	create, seen := c.AutoCreate && (req.AllowAutoTopicCreation || req.Version < 4), map[any]bool{}
	for _, want := range req.Topics {
		t, err := c.lookUp(ctx, req, want.Topic, want.TopicID)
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
		if want.Topic != nil && create && api.ReasonOf(err) == reason.UnknownTopic {
			t, err = c.autoCreate(ctx, *want.Topic)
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

func (c *conn) metadataLeader() uint64 {
	h, ok := c.Seam.Table().Hosted(raftcore.MetadataGroup)
	if !ok || h.Board.Load() == nil {
		return 0
	}
	return uint64(h.Board.Load().Leader)
}

func (c *conn) broker(n *metav1.Node) (b kmsg.MetadataResponseBroker, ok bool) {
	if c.door >= len(n.GetKafkaAddrs()) {
		return b, false
	}
	host, port, err := net.SplitHostPort(n.GetKafkaAddrs()[c.door])
	number, badPort := strconv.ParseUint(port, 10, 16)
	if err != nil || badPort != nil { // no node of ours registers such a one
		return b, false
	}
	b = kmsg.NewMetadataResponseBroker()
	b.NodeID, b.Host, b.Port = int32(n.GetNodeId()), host, int32(number)
	if n.GetRack() != "" {
		b.Rack = kmsg.StringPtr(n.GetRack())
	}
	return b, true
}

// topicID is a UUID that has the topic's own id in its last half (RFC 9562, version 8), and something of the cluster's in the first:
// it is the same one on every node, and no topic of another cluster has it.
func (c *conn) topicID(id uint64) (u [16]byte) {
	cluster, _ := uuid.Parse(c.Seam.Cluster()) // it is one
	copy(u[:8], cluster[:8])
	binary.BigEndian.PutUint64(u[8:], id)
	u[6], u[8] = u[6]&0x0f|0x80, u[8]&0x3f|0x80
	return u
}

// topicIDBits are those of the last half that are the topic's id.
const topicIDBits = 62

// lookUp finds a topic by its name, or without one by its id, for who may do with it what a request takes. By the id of one that it may not
// know it hears what it hears of one that there is not.
func (c *conn) lookUp(ctx context.Context, req kmsg.Request, name *string, id [16]byte) (*metav1.Topic, error) {
	if name != nil {
		if err := c.mayTopic(ctx, req, *name); err != nil {
			return nil, err
		}
		return c.Seam.Topic(*name)
	}
	if t, ok := c.Seam.Table().Meta.Topic(c.topicNumber(id)); ok && c.seesTopic(ctx, t.GetName()) {
		return t, c.mayTopic(ctx, req, t.GetName())
	}
	return nil, &problem{kerr.UnknownTopicID.Code, "no topic has this ID"}
}

func (c *conn) describe(t *metav1.Topic, known map[uint64]bool) kmsg.MetadataResponseTopic {
	got := kmsg.NewMetadataResponseTopic()
	got.Topic, got.TopicID = kmsg.StringPtr(t.GetName()), c.topicID(t.GetTopicId())
	for i, p := range t.GetPartitions() {
		got.Partitions = append(got.Partitions, c.describePartition(int32(i), c.Seam.Partition(p), known))
	}
	return got
}

// describePartition lists the replica first that should lead, as tools expect. Those that a move is adding are replicas too, as in
// Kafka, and in sync from when one leads or the move has ended.
func (c *conn) describePartition(number int32, v api.Partition, known map[uint64]bool) kmsg.MetadataResponseTopicPartition {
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
		case !c.Seam.Alive(n):
			p.OfflineReplicas = append(p.OfflineReplicas, int32(n))
		case n == v.Node || !slices.Contains(v.Adding, n):
			p.ISR = append(p.ISR, int32(n))
		}
	}
	return p
}

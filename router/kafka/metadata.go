package kafka

import (
	"context"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/internal/async"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/broker"
	"github.com/multiraftd/multiraftd/router/kafka/internal/admin"
	"github.com/multiraftd/multiraftd/router/kafka/internal/handler"
	"github.com/multiraftd/multiraftd/router/reason"
)

// metadataHandler serves the requests that describe the cluster and locate leaders and
// coordinators.
type metadataHandler struct {
	broker           *broker.Local
	authorizer       *handler.Authorizer
	metadataLookup   *handler.MetadataLookup
	topicHandler     *admin.TopicHandler // auto-creates missing topics
	autoCreateTopics bool
	// logOffsetsTopicHint logs how to turn on the offsets topic, on its first call.
	logOffsetsTopicHint func()
}

// metadataBytesPerPartition estimates the memory needed to build and encode one partition of a
// Metadata response, including its replicas.
const metadataBytesPerPartition = 256

// A Metadata response waits briefly for partitions that have no leader, because some clients try to
// connect to leader -1 instead of retrying. This covers leadership transfers, which take a few
// milliseconds and are common after a topic is created. The wait is short because it also delays
// the connection's later responses.
const leaderWaitMax = 100 * time.Millisecond

// metadata returns the available brokers and the partition leaders.
func (h *metadataHandler) metadata(ctx context.Context, c *conn, req *kmsg.MetadataRequest) kmsg.Response {
	resp := kmsg.NewPtrMetadataResponse()
	var topics []*metav1.Topic
	if req.Topics != nil && (req.Version > 0 || len(req.Topics) > 0) {
		topics, resp.Topics = h.resolveTopics(ctx, req)
	} else {
		topics = h.authorizer.DescribableTopics(ctx)
	}

	partitions := 0
	for _, t := range topics {
		partitions += len(t.GetPartitions())
	}

	if c.reserveResponseBytes(ctx, partitions*metadataBytesPerPartition) != nil {
		return nil // the connection has closed
	}

	h.awaitLeaders(ctx, topics)
	// List the brokers only after waiting for leaders, because nodes can fail or return during the
	// wait.
	brokers := h.listBrokers()
	resp.ClusterID = new(h.broker.Cluster())
	resp.Brokers = brokers.available
	resp.ControllerID = brokers.controllerID
	for _, t := range topics {
		resp.Topics = append(resp.Topics, h.describeTopic(ctx, req, t, brokers))
	}

	if req.IncludeClusterAuthorizedOperations {
		resp.AuthorizedOperations = h.authorizedClusterOperations(ctx)
	}
	return resp
}

// awaitLeaders waits until all partitions of the topics have a leader, for at most leaderWaitMax.
func (h *metadataHandler) awaitLeaders(ctx context.Context, topics []*metav1.Topic) {
	deadline := time.Now().Add(leaderWaitMax)
	for _, t := range topics {
		for _, p := range t.GetPartitions() {
			if awaitLeader(ctx, h.broker, p, deadline).Node == 0 {
				return
			}
		}
	}
}

// awaitLeader waits until a partition has a leader or the deadline has passed, and returns the
// partition's state.
func awaitLeader(ctx context.Context, b *broker.Local, p *metav1.Partition, deadline time.Time) broker.Partition {
	partition := b.Partition(p)
	if partition.Node != 0 {
		return partition
	}

	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()

	b.AwaitLeader(ctx, p)
	return b.Partition(p)
}

// resolveTopics returns the requested topics without duplicates, and an error entry for each topic
// that cannot be returned. It auto-creates missing topics if that is allowed.
func (h *metadataHandler) resolveTopics(
	ctx context.Context, req *kmsg.MetadataRequest,
) (topics []*metav1.Topic, missing []kmsg.MetadataResponseTopic) {
	create := h.autoCreateTopics && (req.AllowAutoTopicCreation || req.Version < 4)
	seen := map[any]bool{}
	var lookups, creations []*requestedMetadata
	for _, want := range req.Topics {
		// The ID takes precedence, because the Java client sends an empty name with it. Before
		// version 12, Kafka has no lookup by ID.
		if req.Version >= 12 && want.TopicID != [16]byte{} {
			want.Topic = nil
		}

		t, err := h.authorizer.FindTopic(ctx, req, want.Topic, want.TopicID)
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
		l := &requestedMetadata{want, t, err}
		lookups = append(lookups, l)
		if want.Topic != nil && create && reason.FromError(err) == reason.UnknownTopic {
			creations = append(creations, l)
		}
	}

	async.ForEach(admin.ConcurrentChangesMax, len(creations), func(i int) {
		l := creations[i]
		l.topic, l.err = h.topicHandler.AutoCreateAndAudit(ctx, *l.want.Topic)
	})

	for _, l := range lookups {
		if l.err == nil {
			topics = append(topics, l.topic)
			continue
		}
		missing = append(missing, h.describeMissingTopic(ctx, l.want, l.err, req.IncludeTopicAuthorizedOperations))
	}
	return topics, missing
}

// requestedMetadata is a requested topic and the result of its lookup or creation.
type requestedMetadata struct {
	want  kmsg.MetadataRequestTopic
	topic *metav1.Topic
	err   error
}

// describeMissingTopic builds the Metadata entry of a topic whose lookup or creation failed with
// err.
func (h *metadataHandler) describeMissingTopic(
	ctx context.Context, want kmsg.MetadataRequestTopic, err error, includeOperations bool,
) kmsg.MetadataResponseTopic {
	got := kmsg.NewMetadataResponseTopic()
	got.Topic = want.Topic
	got.TopicID = want.TopicID
	got.ErrorCode, _ = handler.CodeWithMessage(err)

	// NoLeader means that this node's metadata may be stale. Return LEADER_NOT_AVAILABLE instead of
	// the usual NOT_LEADER_OR_FOLLOWER, because librdkafka would treat the latter as a permanent
	// error of the topic.
	if reason.FromError(err) == reason.NoLeader {
		got.ErrorCode = kerr.LeaderNotAvailable.Code
	}
	if _, denied := handler.CodeForAuthorization(err); denied || want.Topic == nil {
		return got
	}

	name := *want.Topic
	if metadata.ValidateTopic(name, 1, 1) != nil {
		// ValidateTopic was given valid partition and replica counts, so it must have rejected the
		// name.
		got.ErrorCode = kerr.InvalidTopicException.Code
	}

	if name == metadata.CoordinatorTopicName {
		h.logOffsetsTopicHint()
	}

	got.IsInternal = slices.Contains(handler.KafkaInternalTopics, name)
	if includeOperations {
		got.AuthorizedOperations = h.authorizer.AuthorizedOperations(ctx, acl.Resource{Kind: acl.Topic, Name: name})
	}
	return got
}

func (h *metadataHandler) describeTopic(
	ctx context.Context, req *kmsg.MetadataRequest, t *metav1.Topic, brokers brokerList,
) kmsg.MetadataResponseTopic {
	got := kmsg.NewMetadataResponseTopic()
	got.Topic, got.TopicID = new(t.GetName()), h.metadataLookup.TopicUUID(t.GetTopicId())
	got.IsInternal = t.GetIsOffsetsTopic()
	if req.IncludeTopicAuthorizedOperations {
		got.AuthorizedOperations = h.authorizer.AuthorizedOperations(ctx, acl.Resource{
			Kind: acl.Topic,
			Name: t.GetName(),
		})
	}

	for i, placed := range t.GetPartitions() {
		p := h.describePartition(int32(i), h.broker.Partition(placed), brokers)
		if req.Version == 0 {
			omitUnavailableReplicas(&p, brokers)
		}
		got.Partitions = append(got.Partitions, p)
	}

	return got
}

// omitUnavailableReplicas adapts a partition's entry to Metadata version 0, whose clients expect
// every replica to be among the listed brokers.
func omitUnavailableReplicas(p *kmsg.MetadataResponseTopicPartition, brokers brokerList) {
	unavailable := func(id int32) bool { return !brokers.isAvailable(id) }
	if p.ErrorCode == 0 && slices.ContainsFunc(p.Replicas, unavailable) {
		p.ErrorCode = kerr.ReplicaNotAvailable.Code
	}
	p.Replicas = slices.DeleteFunc(p.Replicas, unavailable)
	p.ISR = slices.DeleteFunc(p.ISR, unavailable)
}

// describePartition builds the Metadata entry of one partition.
//
//   - The preferred leader is the first replica, as tools expect.
//   - Replicas that a reassignment is adding are listed too, as in Kafka. Such a replica is in the
//     ISR only if it is the leader.
//   - The leader is -1 unless it is an available broker.
func (h *metadataHandler) describePartition(
	number int32, v broker.Partition, brokers brokerList,
) kmsg.MetadataResponseTopicPartition {
	p := kmsg.NewMetadataResponseTopicPartition()
	p.Partition = number
	p.Leader = -1
	p.LeaderEpoch = handler.LeaderEpoch(v.Term)

	if brokers.isAvailable(int32(v.Node)) {
		p.Leader = int32(v.Node)
	} else {
		p.ErrorCode = kerr.LeaderNotAvailable.Code
	}

	for _, n := range slices.Concat(v.Replicas, v.Adding) {
		p.Replicas = append(p.Replicas, int32(n))
		switch {
		case !h.broker.Alive(n):
			p.OfflineReplicas = append(p.OfflineReplicas, int32(n))
		case n == v.Node || !slices.Contains(v.Adding, n) && !slices.Contains(v.OutOfSync, n):
			p.ISR = append(p.ISR, int32(n))
		}
	}

	return p
}

package registryapi

import (
	"bytes"
	"context"
	"fmt"
	"time"
	"uuid"

	"google.golang.org/grpc"

	"github.com/multiraftd/multiraftd/internal/topicsetting"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/raftcore/recovery"
	"github.com/multiraftd/multiraftd/registry"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/reason"
	"github.com/multiraftd/multiraftd/router/settings"
)

const (
	// requestIDPrefix starts the idempotency key with which the registry creates its topic. The
	// metadata keeps that key, which distinguishes the topic from a restored or external one.
	requestIDPrefix = "registry"
	// readResponseBytesMax is below the default, because replay is slower than reading. Larger
	// responses would only wait in memory, in several copies.
	readResponseBytesMax = 128 << 10
)

// topicClient makes the registry's calls to the cluster, with the node's permissions.
type topicClient struct{ Config }

func (c *topicClient) asNode(ctx context.Context) context.Context {
	return access.ContextWithCaller(ctx, access.Caller{Node: uint64(c.Node)})
}

func (c *topicClient) beginAttempt(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(c.asNode(ctx), attemptTimeout)
}

// local returns the topic from this node's metadata, or nil.
func (c *topicClient) local() *metav1.Topic {
	t, _ := c.Meta().TopicByName(registry.Topic)
	return t
}

func isCreatedByRegistry(t *metav1.Topic) bool {
	return bytes.HasPrefix(t.GetRequestId(), []byte(requestIDPrefix))
}

// confirm checks with the metadata leader that t is the current topic. A nil t stands for none.
func (c *topicClient) confirm(ctx context.Context, t *metav1.Topic) error {
	ctx, cancel := c.beginAttempt(ctx)
	defer cancel()

	req := &multiraftv1.ListTopicsRequest{RequireLeader: true}
	resp, err := multiraftv1.NewAdminServiceClient(c.Conn).ListTopics(ctx, req)
	if err == nil && findTopic(resp.GetTopics()).GetTopicId() != t.GetTopicId() {
		return errStaleMetadata
	}
	return err
}

func findTopic[T interface{ GetName() string }](topics []T) (none T) {
	for _, t := range topics {
		if t.GetName() == registry.Topic {
			return t
		}
	}
	return none
}

// replicationFactor returns the replication factor for the registry's topic. The cluster-wide default
// can raise it but not lower it, because records are unreadable without their schemas.
func replicationFactor(meta *metadata.State) uint32 {
	nodeCount := len(meta.Nodes())
	wanted := max(topicsetting.DefaultReplicationFactor, settings.DefaultsOf(meta).ReplicationFactor(nodeCount))
	return min(wanted, uint32(nodeCount))
}

func (c *topicClient) create(ctx context.Context) error {
	ctx, cancel := c.beginAttempt(ctx)
	defer cancel()

	requestID := uuid.New()
	copy(requestID[:], requestIDPrefix)

	policy := &multiraftv1.TopicSetting{Name: topicsetting.CleanupPolicy, Value: new(metadata.CompactPolicy)}
	_, err := multiraftv1.NewAdminServiceClient(c.Conn).CreateTopic(ctx, &multiraftv1.CreateTopicRequest{
		Name:       registry.Topic,
		Partitions: 1,
		Replicas:   replicationFactor(c.Meta()),
		RequestId:  requestID[:],
		Settings:   []*multiraftv1.TopicSetting{policy},
	})
	if reasonOf(err) == reason.TopicExists {
		return nil
	}
	return err
}

// openRead reads the records after a snapshot. Without follow, it stops at the linearizable end.
func (c *topicClient) openRead(
	ctx context.Context, after snapshot, follow bool,
) (grpc.ServerStreamingClient[multiraftv1.ReadResponse], error) {
	req := &multiraftv1.ReadRequest{
		TopicId:   after.topic.GetTopicId(),
		From:      &multiraftv1.ReadRequest_Offset{Offset: after.NextOffset},
		Follow:    follow,
		TakesGaps: true,
		MaxBytes:  readResponseBytesMax,
	}
	if after.NextOffset == 0 {
		req.From = &multiraftv1.ReadRequest_Position{Position: multiraftv1.Position_POSITION_START}
	}
	return multiraftv1.NewLogServiceClient(c.Conn).Read(c.asNode(ctx), req)
}

func (c *topicClient) append(ctx context.Context, t *metav1.Topic, a registry.Append) error {
	ctx, cancel := c.beginAttempt(ctx)
	defer cancel()

	item := &multiraftv1.AppendItem{
		TopicId:        t.GetTopicId(),
		Content:        &multiraftv1.AppendItem_Batch{Batch: a.Batch},
		ExpectedOffset: a.ExpectedOffset,
	}
	_, err := multiraftv1.NewLogServiceClient(c.Conn).AppendOnce(ctx, &multiraftv1.AppendOnceRequest{Item: item})
	return err
}

// describeWriter returns the facts from which the next schema ID follows.
func (c *topicClient) describeWriter(state snapshot) registry.Writer {
	t := state.topic
	w := registry.Writer{
		Origin: registry.Origin{
			ClusterID:         c.ClusterID,
			TopicID:           t.GetTopicId(),
			Recovery:          c.Recovery,
			MirrorStartMillis: t.GetMirror().GetStartMs(),
			UndeletedMillis:   t.GetUndeletedMs(),
			RestoredMillis:    latestRestoreWithoutSchemas(c.Meta()),
		},
		RecoveryCount: int(recovery.RecoveryNumber(c.Recovery).RecoveryCount()),
		NowMillis:     time.Now().UnixMilli(),
	}

	if state.NextOffset == 0 {
		// An empty topic of another creator may be a restore in progress. Mirrored topics may carry
		// the IDs of a _schemas topic that never arrived.
		meta := c.Meta()
		w.MayHavePredecessor = state.hasPredecessor || !isCreatedByRegistry(t) ||
			len(meta.DeletedNamed(registry.Topic)) > 0 ||
			meta.HasTopic(func(other *metav1.Topic) bool { return other.GetMirror() != nil })
	}
	return w
}

// latestRestoreWithoutSchemas returns a time in Unix milliseconds, or 0.
func latestRestoreWithoutSchemas(meta *metadata.State) (millis int64) {
	for t := range meta.Topics() {
		if t.GetRestore().GetSchemasUnknown() {
			millis = max(millis, t.GetRestore().GetTimeMs())
		}
	}
	return millis
}

// currentMirror asks the metadata leader for the topic's mirror, which is nil if there is none.
func (c *topicClient) currentMirror(ctx context.Context) (*multiraftv1.MirroredTopic, error) {
	resp, err := multiraftv1.NewMirrorServiceClient(c.Conn).ListMirrors(ctx, &multiraftv1.ListMirrorsRequest{})
	return findTopic(resp.GetTopics()), err
}

// checkComplete returns an error if a schema that is missing from t may still exist. A consumer
// stops after a 404, but a mirror can copy a record before its schema.
func (c *topicClient) checkComplete(ctx context.Context, t *metav1.Topic, missing fmt.Stringer) error {
	ctx, cancel := c.beginAttempt(ctx)
	defer cancel()

	mirror, err := c.currentMirror(ctx)
	if metadata.IsFollowing(t) || mirror != nil && !mirror.GetPromoted() || len(t.GetPartitions()) > 1 {
		return unavailable(fmt.Errorf(
			"%v is not here, but topic _schemas is a mirror or has several partitions", missing))
	}
	return err
}

// checkWritable returns an error unless the built-in registry may write to t, which may be nil.
func (c *topicClient) checkWritable(ctx context.Context, t *metav1.Topic) error {
	ctx, cancel := c.beginAttempt(ctx)
	defer cancel()

	// Ask the metadata leader, because a node that has missed a promotion would not skip IDs.
	switch mirror, err := c.currentMirror(ctx); {
	case err != nil:
		return err
	case mirror != nil && !mirror.GetPromoted():
		return registry.Errorf(registry.NotPermitted, "topic %s is a read-only mirror of another cluster; "+
			"make the change there, or run mrctl mirror promote", registry.Topic)
	case mirror.GetStartMs() != t.GetMirror().GetStartMs():
		return errStaleMetadata
	}

	finding, err := c.findWriteObstacle(ctx, t)
	if finding != nil {
		return registry.Errorf(registry.NotPermitted, "%s: %s; %s", finding.What, finding.Why, finding.Try)
	}
	return err
}

func (c *topicClient) hasExternalRegistry(ctx context.Context) (bool, error) {
	if c.Meta().Coordinators() == nil {
		return false, nil
	}

	req := &multiraftv1.DescribeConsumerGroupRequest{Group: registry.ExternalGroup}
	group, err := multiraftv1.NewConsumerServiceClient(c.Conn).DescribeConsumerGroup(c.asNode(ctx), req)
	if reasonOf(err) == reason.UnknownConsumerGroup {
		return false, nil
	}
	return len(group.GetMembers()) > 0, err
}

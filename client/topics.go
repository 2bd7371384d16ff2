package client

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	"github.com/multiraftd/multiraftd/internal/sleep"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// Retention limits how long a partition keeps its records. Records are deleted oldest first, in
// whole Raft log entries. Deletion is not exact: a partition can exceed a limit by up to 1/32 of
// that limit, and records are deleted after a short delay.
type Retention struct {
	// Age is the maximum age of a record, measured in whole milliseconds from the time at which the
	// leader stored it. 0 means unlimited.
	Age time.Duration
	// Bytes is the size to retain per partition. The oldest records are deleted as long as at least
	// this many bytes remain. 0 means unlimited.
	Bytes int64
}

func (r Retention) toProto() *multiraftv1.Retention {
	return &multiraftv1.Retention{RetentionMs: r.Age.Milliseconds(), RetentionBytes: r.Bytes}
}

func retentionFromProto(r *multiraftv1.Retention) Retention {
	return Retention{Age: time.Duration(r.GetRetentionMs()) * time.Millisecond, Bytes: r.GetRetentionBytes()}
}

// CreateTopic creates a topic with unlimited retention. See [Client.CreateTopicWith].
func (c *Client) CreateTopic(
	ctx context.Context, name string, partitions, replicas uint32,
) (id uint64, ready bool, err error) {
	return c.CreateTopicWith(ctx, name, partitions, replicas, Retention{})
}

// CreateTopicWith creates a topic with the given partition count, replication factor and retention,
// and returns its ID. ready is false if some partition has no leader yet. All retries use the same
// request ID, so [TopicExists] always means that a different call created the topic.
func (c *Client) CreateTopicWith(
	ctx context.Context, name string, partitions, replicas uint32, retention Retention,
) (id uint64, ready bool, err error) {
	var requestID [RequestIDBytes]byte
	if _, err := rand.Read(requestID[:]); err != nil {
		return 0, false, fmt.Errorf("client: generate request ID: %w", err)
	}
	return c.CreateTopicAs(ctx, requestID, name, partitions, replicas, retention)
}

// RequestIDBytes is the length of the request ID that makes the creation of a topic idempotent; see
// [Client.CreateTopicAs].
const RequestIDBytes = 16

// CreateTopicAs is like [Client.CreateTopicWith], but the caller supplies the request ID. If any
// client has created a topic with that request ID and the topic still exists, CreateTopicAs returns
// that topic instead of creating one.
func (c *Client) CreateTopicAs(
	ctx context.Context, requestID [RequestIDBytes]byte, name string, partitions, replicas uint32, retention Retention,
) (id uint64, ready bool, err error) {
	return c.CreateTopicOf(ctx, requestID, NewTopic{
		Name:       name,
		Partitions: partitions,
		Replicas:   replicas,
		Retention:  retention,
	})
}

// NewTopic describes a topic for [Client.CreateTopicOf] to create.
type NewTopic struct {
	Name                 string
	Partitions, Replicas uint32
	Retention            Retention
	// Settings holds Kafka topic configs by name; docs/kafka.md lists the supported ones. The call
	// fails with [InvalidArgument] for an unsupported config, and with [UpgradeIncomplete] if the
	// cluster version does not support topic configs. Nodes of multiraftd's first release silently
	// ignore this field, so check the result with [Client.Describe].
	Settings map[string]string
	// FirstOffsets holds the offset of the first record of each partition. If it is nil, all
	// partitions start at 0. The call fails with [UpgradeIncomplete] if the cluster version does
	// not support start offsets, and with [ErrFirstOffsets] if the topic was created with different
	// ones.
	FirstOffsets []int64
	// Compacting selects whether the topic is compacted by key.
	//
	// If it is nil, the topic is compacted if its cleanup.policy includes compact and the cluster
	// version supports compaction.
	//
	// If it is true, the policy must include compact, and the caller needs permission to describe
	// the topic. The call fails with [UpgradeIncomplete] if the cluster does not support
	// compaction. If the node runs an earlier release, that error comes after the topic has been
	// created, so the topic then exists without compaction.
	Compacting *bool
}

func (t *NewTopic) toCreateRequest(requestID []byte) *multiraftv1.CreateTopicRequest {
	return &multiraftv1.CreateTopicRequest{
		Name:         t.Name,
		Partitions:   t.Partitions,
		Replicas:     t.Replicas,
		RequestId:    requestID,
		Retention:    t.Retention.toProto(),
		FirstOffsets: t.FirstOffsets,
		Settings:     settingsToProto(t.Settings),
		Compacting:   t.Compacting,
	}
}

func settingsToProto(settings map[string]string) (sorted []*multiraftv1.TopicSetting) {
	for _, name := range slices.Sorted(maps.Keys(settings)) {
		sorted = append(sorted, &multiraftv1.TopicSetting{Name: name, Value: proto.String(settings[name])})
	}
	return sorted
}

// checkFirstOffsets returns ErrFirstOffsets if the start offsets of the created topic differ from
// t.FirstOffsets.
func (t *NewTopic) checkFirstOffsets(offsets []int64) error {
	for p := range int(t.Partitions) {
		if want, has := offsetOrZero(t.FirstOffsets, p), offsetOrZero(offsets, p); has != want {
			return fmt.Errorf("create topic %s: %w: partition %d starts at offset %d, but offset %d was requested",
				t.Name, ErrFirstOffsets, p, has, want)
		}
	}
	return nil
}

func offsetOrZero(offsets []int64, i int) int64 {
	if i >= len(offsets) {
		return 0
	}
	return offsets[i]
}

// CreateTopicOf is like [Client.CreateTopicAs], but can also set topic configs, start offsets and
// compaction.
func (c *Client) CreateTopicOf(
	ctx context.Context, requestID [RequestIDBytes]byte, t NewTopic,
) (id uint64, ready bool, err error) {
	req := t.toCreateRequest(requestID[:])
	var resp *multiraftv1.CreateTopicResponse
	err = c.rpcClient.callWithRetries(ctx, unaryRequest{
		operationName:  "create topic " + t.Name,
		attemptTimeout: createTopicTimeout,
		changesState:   true,
		call: func(ctx context.Context, conn *grpc.ClientConn) (err error) {
			resp, err = multiraftv1.NewAdminServiceClient(conn).CreateTopic(ctx, req)
			return err
		},
	})
	if err == nil {
		err = t.checkFirstOffsets(resp.GetFirstOffsets())
	}
	if err == nil && req.GetCompacting() {
		err = c.rpcClient.checkTopicIsCompacted(ctx, t.Name, resp.GetTopicId())
	}
	return resp.GetTopicId(), resp.GetReady(), err
}

// checkTopicIsCompacted returns an error unless a topic that was just created is compacted. It
// looks the topic up by ID, because a node with stale metadata may know a deleted topic of the same
// name.
func (c *rpcClient) checkTopicIsCompacted(ctx context.Context, name string, id uint64) error {
	req := &multiraftv1.DescribeRequest{
		Topic:      &multiraftv1.DescribeRequest_TopicId{TopicId: id},
		Partitions: []uint32{0},
	}
	var desc *multiraftv1.DescribeResponse

	err := c.callWithRetries(ctx, unaryRequest{
		operationName:  "check that the new topic " + name + " is compacted",
		attemptTimeout: rpcAttemptTimeout,
		call: func(ctx context.Context, conn *grpc.ClientConn) (err error) {
			desc, err = multiraftv1.NewLogServiceClient(conn).Describe(ctx, req)
			return err
		},
	})
	if err != nil {
		return wrapAsUnknownOutcome("create topic "+name, "the topic was created, but may not be compacted", err)
	}
	if !desc.GetCompacting() {
		return olderReleaseError("create topic "+name, "the topic was created without compaction", "log compaction")
	}
	return nil
}

// olderReleaseError returns the error to report when a node has ignored a request field because the
// node runs an earlier release.
func olderReleaseError(op, outcome, feature string) error {
	return &Error{Op: op, Code: codes.FailedPrecondition, Reason: UpgradeIncomplete,
		Message: fmt.Sprintf("%s, because a node runs an earlier release that does not support %s; "+
			"upgrade all nodes, then run mrctl cluster finalize", outcome, feature)}
}

// RetentionChange holds the new [Retention] limits for [Client.AlterTopic]. A nil field leaves that
// limit unchanged.
type RetentionChange struct {
	Age   *time.Duration
	Bytes *int64
}

// AlterTopic changes a topic's retention. It returns the topic's ID and the retention now in
// effect.
func (c *Client) AlterTopic(
	ctx context.Context, name string, change RetentionChange,
) (id uint64, current Retention, err error) {
	id, resp, err := c.alterTopic(ctx, name, &TopicChange{Retention: change})
	return id, retentionFromProto(resp.GetRetention()), err
}

// TopicChange holds the changes for [Client.AlterTopicWith]. A zero field changes nothing.
type TopicChange struct {
	Retention RetentionChange
	// Settings holds the Kafka topic configs to set, by name; docs/kafka.md lists the supported
	// ones. ResetSettings names the configs that return to their defaults.
	Settings      map[string]string
	ResetSettings []string
	// Compacting turns compaction on or off, like [Client.SetCompaction]. If it is nil, compaction
	// changes only if Settings or ResetSettings changes the topic's cleanup.policy.
	Compacting *bool
}

// AlterTopicWith changes a topic's retention, Kafka topic configs and compaction atomically, and
// returns the values now in effect. The error is [InvalidArgument] for an unsupported config, and
// [UpgradeIncomplete] if the cluster does not support a change.
//
// A node of an earlier release may apply only the changes that it supports. The call then fails
// although some changes have taken effect.
func (c *Client) AlterTopicWith(
	ctx context.Context, name string, change TopicChange,
) (*multiraftv1.AlterTopicResponse, error) {
	_, resp, err := c.alterTopic(ctx, name, &change)
	// A node of an earlier release may know none of the request's fields. It then rejects the
	// request as empty, with a message that starts with "retention_ms: ".
	e, ok := errors.AsType[*Error](err)
	rejectedAsEmpty := ok && e.Reason == InvalidArgument && strings.HasPrefix(e.Message, "retention_ms: ") &&
		change.Retention == RetentionChange{}
	switch op := "alter topic " + name; {
	case rejectedAsEmpty && len(change.Settings)+len(change.ResetSettings) > 0,
		err == nil && len(change.Settings) > 0 && len(resp.GetSettings()) == 0:
		return nil, olderReleaseError(op, "the settings were not changed", "topic settings")
	case rejectedAsEmpty && change.Compacting != nil,
		err == nil && change.Compacting != nil && *change.Compacting != resp.GetCompacting():
		return nil, olderReleaseError(op, "compaction was not changed", "log compaction")
	}
	return resp, err
}

// SetCompaction turns log compaction on or off for a topic, without changing its cleanup.policy.
// After compaction is turned off, no more records are removed by key.
//
// Turning compaction on requires a cleanup.policy that includes compact. If a topic got that policy
// before the cluster supported compaction, it keeps all its records until compaction is turned on.
//
// The error is [UpgradeIncomplete] if the cluster does not support compaction. See
// docs/compaction.md.
func (c *Client) SetCompaction(ctx context.Context, name string, on bool) error {
	_, err := c.AlterTopicWith(ctx, name, TopicChange{Compacting: &on})
	return err
}

func (c *Client) alterTopic(
	ctx context.Context, name string, change *TopicChange,
) (id uint64, resp *multiraftv1.AlterTopicResponse, err error) {
	req := &multiraftv1.AlterTopicRequest{
		RetentionBytes: change.Retention.Bytes,
		Settings:       settingsToProto(change.Settings),
		Compacting:     change.Compacting,
	}

	if age := change.Retention.Age; age != nil {
		req.RetentionMs = proto.Int64(age.Milliseconds())
	}

	for _, setting := range change.ResetSettings {
		req.Settings = append(req.Settings, &multiraftv1.TopicSetting{Name: setting})
	}

	id, err = c.withTopicID(ctx, name, func(id uint64) error {
		req.Topic = &multiraftv1.AlterTopicRequest_TopicId{TopicId: id}
		return c.rpcClient.callWithRetries(ctx, unaryRequest{
			operationName:  "alter topic " + name,
			attemptTimeout: rpcAttemptTimeout,
			call: func(ctx context.Context, conn *grpc.ClientConn) (err error) {
				resp, err = multiraftv1.NewAdminServiceClient(conn).AlterTopic(ctx, req)
				return err
			},
		})
	})
	return id, resp, err
}

// AlterReplicas changes a topic's replication factor. The cluster adds or removes replicas in the
// background; use [Client.Describe] to follow the progress. The error is [UpgradeIncomplete] if the
// cluster version does not support the change.
//
// A partition move can leave a partition with more or fewer replicas than its topic specifies. To
// correct that, call AlterReplicas with the topic's current replication factor.
func (c *Client) AlterReplicas(ctx context.Context, name string, replicas uint32) (id uint64, err error) {
	req := &multiraftv1.AlterTopicRequest{Replicas: &replicas}
	return c.withTopicID(ctx, name, func(id uint64) error {
		req.Topic = &multiraftv1.AlterTopicRequest_TopicId{TopicId: id}
		return c.rpcClient.callWithRetries(ctx, unaryRequest{
			operationName:  "alter topic " + name,
			attemptTimeout: rpcAttemptTimeout,
			changesState:   true,
			call: func(ctx context.Context, conn *grpc.ClientConn) error {
				_, err := multiraftv1.NewAdminServiceClient(conn).AlterTopic(ctx, req)
				return err
			},
		})
	})
}

// AddPartitions increases a topic's partition count to a total of n. Partitions cannot be removed,
// and passing the current count has no effect. ready reports whether all partitions have a leader.
// The error is [UpgradeIncomplete] if the cluster version does not support the change.
//
// Adding partitions changes which partition a key maps to. If you need per-key ordering across the
// change, create a new topic instead.
func (c *Client) AddPartitions(ctx context.Context, name string, n uint32) (id uint64, ready bool, err error) {
	id, err = c.withTopicID(ctx, name, func(id uint64) error {
		req := &multiraftv1.AddPartitionsRequest{
			Topic:      &multiraftv1.AddPartitionsRequest_TopicId{TopicId: id},
			Partitions: n,
		}
		return c.rpcClient.callWithRetries(ctx, unaryRequest{
			operationName:  "add partitions to topic " + name,
			attemptTimeout: createTopicTimeout,
			changesState:   true,
			call: func(ctx context.Context, conn *grpc.ClientConn) error {
				resp, err := multiraftv1.NewAdminServiceClient(conn).AddPartitions(ctx, req)
				ready = resp.GetReady()
				return err
			},
		})
	})
	return id, ready, err
}

// withTopicID looks up the topic's ID by name and calls f with it. If f fails with UnknownTopic,
// withTopicID repeats both steps, because a node with stale metadata may have returned the ID of a
// deleted topic with the same name.
func (c *Client) withTopicID(ctx context.Context, name string, f func(id uint64) error) (uint64, error) {
	for tries := 0; ; tries++ {
		desc, err := c.Describe(ctx, name, false)
		if err != nil {
			return 0, err
		}
		if err = f(desc.GetTopicId()); !errors.Is(err, UnknownTopic) || tries == unknownTopicTriesMax {
			return desc.GetTopicId(), err
		}
		if !sleep.For(ctx, backoffDelay(tries, 0)) {
			return 0, ctx.Err()
		}
	}
}

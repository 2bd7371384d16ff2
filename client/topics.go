package client

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/multiraftd/multiraftd/internal/async"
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

// CreateTopic creates a topic with the given partition count and replication factor and with
// unlimited retention, and returns its ID. ready is false if some partition has no leader yet. All
// retries use the same request ID, so [TopicExists] always means that a different call created the
// topic. A cluster of three or more nodes raises the factor to its minimum, which is 3 by default.
// [Client.CreateTopicOf] has more options.
func (c *Client) CreateTopic(
	ctx context.Context, name string, partitions, replicas uint32,
) (id uint64, ready bool, err error) {
	return c.CreateTopicOf(ctx, NewRequestID(), NewTopic{Name: name, Partitions: partitions, Replicas: replicas})
}

// RequestIDBytes is the length of the request ID that makes the creation of a topic idempotent; see
// [Client.CreateTopicOf].
const RequestIDBytes = 16

// NewRequestID returns a random request ID for [Client.CreateTopicOf].
func NewRequestID() (id [RequestIDBytes]byte) {
	rand.Read(id[:]) // never fails
	return id
}

// NewTopic describes a topic for [Client.CreateTopicOf] to create.
type NewTopic struct {
	Name                 string
	Partitions, Replicas uint32
	// ExactReplicas keeps the cluster from raising Replicas to its minimum, now or when nodes join.
	ExactReplicas bool
	Retention     Retention
	// InheritedLimits names the limits in Retention that are copies of the cluster-wide defaults, as
	// "retention.ms" or "retention.bytes". They rise when those defaults are raised.
	InheritedLimits []string
	// Settings holds Kafka topic configs by name; docs/kafka-reference.md lists the supported ones.
	// The call fails with [InvalidArgument] for an unsupported config.
	Settings map[string]string
	// FirstOffsets holds the offset of the first record of each partition. If it is nil, all
	// partitions start at 0. The call fails with [ErrFirstOffsets] if the topic was created with
	// different ones.
	FirstOffsets []int64
	// Compacting selects whether the topic is compacted by key.
	//
	// If it is nil, the topic is compacted if its cleanup.policy includes compact. If it is true,
	// the policy must include compact.
	Compacting *bool
	// Restore, if not nil, marks the topic as being restored, which pauses its time-based retention; see
	// [Restores.SetState]. It requires cluster version 12 and the alter permission on the topic.
	Restore *multiraftv1.TopicRestore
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
		Restore:      t.Restore,

		ExactReplicas:   t.ExactReplicas,
		InheritedLimits: t.InheritedLimits,
	}
}

func settingsToProto(settings map[string]string) (sorted []*multiraftv1.TopicSetting) {
	for _, name := range slices.Sorted(maps.Keys(settings)) {
		sorted = append(sorted, &multiraftv1.TopicSetting{Name: name, Value: new(settings[name])})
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

// CreateTopicOf is like [Client.CreateTopic], but can also set retention, topic configs, start
// offsets and compaction. If any client has created a topic with requestID and the topic still
// exists, CreateTopicOf returns that topic instead of creating one. [NewRequestID] returns an
// unused ID.
func (c *Client) CreateTopicOf(
	ctx context.Context, requestID [RequestIDBytes]byte, t NewTopic,
) (id uint64, ready bool, err error) {
	req := t.toCreateRequest(requestID[:])
	request := unaryRequest{operationName: "create topic " + t.Name, attemptTimeout: createTopicTimeout}
	resp, err := callRPCWith(ctx, &c.rpcClient, request, multiraftv1.AdminServiceClient.CreateTopic, req)
	if err == nil {
		err = t.checkFirstOffsets(resp.GetFirstOffsets())
	}
	return resp.GetTopicId(), resp.GetReady(), err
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
	// Settings holds the Kafka topic configs to set, by name; docs/kafka-reference.md lists the
	// supported ones. ResetSettings names the configs that return to their defaults.
	Settings      map[string]string
	ResetSettings []string
	// Compacting turns compaction on or off, like [Client.SetCompaction]. If it is nil, compaction
	// changes only if Settings or ResetSettings changes the topic's cleanup.policy.
	Compacting *bool
}

// AlterTopicWith changes a topic's retention, Kafka topic configs and compaction atomically, and
// returns the values now in effect. The error is [InvalidArgument] for an unsupported config.
func (c *Client) AlterTopicWith(
	ctx context.Context, name string, change TopicChange,
) (*multiraftv1.AlterTopicResponse, error) {
	_, resp, err := c.alterTopic(ctx, name, &change)
	return resp, err
}

// SetCompaction turns log compaction on or off for a topic, without changing its cleanup.policy.
// After compaction is turned off, no more records are removed by key.
//
// Turning compaction on requires a cleanup.policy that includes compact. If a topic got that policy
// before the cluster supported compaction, it keeps all its records until compaction is turned on.
// See docs/topics.md#compaction.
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
		req.RetentionMs = new(age.Milliseconds())
	}

	for _, setting := range change.ResetSettings {
		req.Settings = append(req.Settings, &multiraftv1.TopicSetting{Name: setting})
	}

	id, err = c.withTopicID(ctx, name, func(id uint64) error {
		req.Topic = &multiraftv1.AlterTopicRequest_TopicId{TopicId: id}
		resp, err = callRPC(ctx, &c.rpcClient, "alter topic "+name, multiraftv1.AdminServiceClient.AlterTopic, req)
		return err
	})
	return id, resp, err
}

// AlterReplicas changes a topic's replication factor. The cluster adds or removes replicas in the
// background; use [Client.Describe] to follow the progress.
//
// A partition move can leave a partition with more or fewer replicas than its topic specifies. To
// correct that, call AlterReplicas with the topic's current replication factor.
func (c *Client) AlterReplicas(ctx context.Context, name string, replicas uint32) (id uint64, err error) {
	req := &multiraftv1.AlterTopicRequest{Replicas: &replicas}
	return c.withTopicID(ctx, name, func(id uint64) error {
		req.Topic = &multiraftv1.AlterTopicRequest_TopicId{TopicId: id}
		_, err := callRPC(ctx, &c.rpcClient, "alter topic "+name, multiraftv1.AdminServiceClient.AlterTopic, req)
		return err
	})
}

// AddPartitions increases a topic's partition count to a total of n. Partitions cannot be removed,
// and passing the current count has no effect. ready reports whether all partitions have a leader.
//
// Adding partitions changes which partition a key maps to. If you need per-key ordering across the
// change, create a new topic instead.
func (c *Client) AddPartitions(ctx context.Context, name string, n uint32) (id uint64, ready bool, err error) {
	id, err = c.withTopicID(ctx, name, func(id uint64) error {
		req := &multiraftv1.AddPartitionsRequest{
			Topic:      &multiraftv1.AddPartitionsRequest_TopicId{TopicId: id},
			Partitions: n,
		}
		request := unaryRequest{operationName: "add partitions to topic " + name, attemptTimeout: createTopicTimeout}
		resp, err := callRPCWith(ctx, &c.rpcClient, request, multiraftv1.AdminServiceClient.AddPartitions, req)
		ready = resp.GetReady()
		return err
	})
	return id, ready, err
}

// withTopicID looks up the topic's ID by name and calls f with it. If f fails with UnknownTopic,
// withTopicID repeats both steps, because a node with stale metadata may have returned the ID of a
// deleted topic with the same name.
func (c *Client) withTopicID(ctx context.Context, name string, f func(id uint64) error) (uint64, error) {
	for tries := 0; ; tries++ {
		desc, err := c.Describe(ctx, name, false, 0)
		if err != nil {
			return 0, err
		}
		if err = f(desc.GetTopicId()); !errors.Is(err, UnknownTopic) || tries == unknownTopicTriesMax {
			return desc.GetTopicId(), err
		}
		if !async.Sleep(ctx, backoffDelay(tries, 0)) {
			return 0, ctx.Err()
		}
	}
}

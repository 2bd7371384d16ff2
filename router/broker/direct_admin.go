package broker

import (
	"context"
	"slices"

	"github.com/google/uuid"
	"google.golang.org/protobuf/proto"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
	"github.com/multiraftd/multiraftd/router/settings"
)

// The admin operations in this file are forwarded to the metadata leader.

// Node returns this node's ID.
func (d *Direct) Node() uint64 { return uint64(d.deps.backend.Node()) }

// TopicProperties returns the facts that are needed to validate a topic's Kafka configs, such as
// its replication factor and the cluster version.
func (d *Direct) TopicProperties(c *metav1.TopicConfig, replicas uint32) settings.TopicProperties {
	return topicValidationProperties(d.deps, c, replicas)
}

// CreateTopic creates a topic and waits until its partitions have leaders or ctx is about to
// expire. config holds the retention limits, and settings holds the Kafka topic configs.
func (d *Direct) CreateTopic(
	ctx context.Context,
	name string,
	partitions, replicas uint32,
	config *metav1.TopicConfig,
	settings []*metav1.TopicSetting,
) error {
	_, err := d.CreateTopicFromSpec(ctx, TopicSpec{
		Name:              name,
		Partitions:        partitions,
		ReplicationFactor: replicas,
		Retention:         config,
		Settings:          settings,
	})
	return err
}

// TopicSpec describes a topic to create.
type TopicSpec struct {
	Name                          string
	Partitions, ReplicationFactor uint32
	Retention                     *metav1.TopicConfig
	Settings                      []*metav1.TopicSetting // Kafka topic configs
	// AutoCreate is true if a client only referred to the topic, and did not explicitly ask to
	// create it. The creation then fails with reason.InvalidArgument if auto-creation is blocked
	// for the topic's name.
	AutoCreate  bool
	Assignments Assignments
}

// CreateTopicFromSpec is like CreateTopic, but also returns the topic ID. Before it fails with
// reason.TopicExists, it waits until the existing topic is visible on this node.
func (d *Direct) CreateTopicFromSpec(ctx context.Context, t TopicSpec) (topicID uint64, err error) {
	requestID := uuid.New()
	resp, err := d.broker.TopicAdmin.CreateTopic(ctx, &multiraftv1.CreateTopicRequest{
		Name:        t.Name,
		Partitions:  t.Partitions,
		Replicas:    t.ReplicationFactor,
		RequestId:   requestID[:],
		Retention:   retentionToAPI(t.Retention),
		Settings:    toAPISettings(t.Settings),
		AutoCreate:  t.AutoCreate,
		Assignments: t.Assignments,
	})
	if err == nil || reason.FromError(err) == reason.TopicExists {
		awaitLocalMetadata(ctx, d.deps, func(meta *metadata.State) bool {
			_, visible := meta.TopicByName(t.Name)
			return visible
		})
	}
	return resp.GetTopicId(), err
}

// BlockAutoCreate blocks the auto-creation of the given topic names on all nodes. It shortens each
// block's reason text to the stored limit, and replaces its unprintable characters. overflowed is
// true if the cluster's list of blocked names has overflowed, in which case auto-creation is
// blocked for every name.
//
// The caller must have checked that the client may create these topics.
func (d *Direct) BlockAutoCreate(ctx context.Context, blocks []*metav1.AutoCreateBlock) (overflowed bool, err error) {
	for chunk := range slices.Chunk(blocks, metadata.AutoCreateBlocksPerCommandMax) {
		req := &multiraftv1.BlockAutoCreateRequest{}
		for _, b := range chunk {
			req.Blocks = append(req.Blocks, &multiraftv1.AutoCreateBlock{
				Name:   b.GetName(),
				Reason: truncateAndSanitize(b.GetReason(), metadata.AutoCreateBlockReasonBytesMax),
			})
		}

		resp, err := d.broker.TopicAdmin.BlockAutoCreate(access.ContextWithoutCaller(ctx), req)
		if err != nil {
			return false, err
		}
		overflowed = resp.GetOverflowed()
	}
	return overflowed, nil
}

// truncateAndSanitize returns the first bytesMax bytes of text, with a question mark in place of
// each byte that is not printable ASCII.
func truncateAndSanitize(text string, bytesMax int) string {
	prefix := []byte(text[:min(len(text), bytesMax)])
	for i, c := range prefix {
		if c < ' ' || c > '~' {
			prefix[i] = '?'
		}
	}
	return string(prefix)
}

// AlterTopic changes a topic's configs and waits until the change is visible on this node.
func (d *Direct) AlterTopic(ctx context.Context, t *metav1.Topic, changes []*metav1.TopicSetting) error {
	resp, err := d.broker.TopicAdmin.AlterTopic(ctx, &multiraftv1.AlterTopicRequest{
		Topic:    &multiraftv1.AlterTopicRequest_TopicId{TopicId: t.GetTopicId()},
		Settings: toAPISettings(changes),
	})
	if err != nil {
		return err
	}

	hasResult := func(c *metav1.TopicConfig) bool {
		return proto.Equal(retentionToAPI(c), resp.GetRetention()) &&
			slices.EqualFunc(toAPISettings(c.GetSettings()), resp.GetSettings(),
				func(a, b *multiraftv1.TopicSetting) bool { return proto.Equal(a, b) })
	}

	// Wait until the change is visible on this node, so that the client's next request sees it.
	d.deps.callTracker.PollUntil(ctx, func() bool {
		now, ok := d.Table().Meta.Topic(t.GetTopicId())
		return !ok || hasResult(now.GetConfig()) || !proto.Equal(now.GetConfig(), t.GetConfig())
	})
	return nil
}

// DeleteTopic deletes a topic and waits until the deletion is visible on this node. It fails with
// reason.UnknownTopic if another request has deleted the topic first.
func (d *Direct) DeleteTopic(ctx context.Context, topicID uint64) error {
	resp, err := d.broker.TopicAdmin.DeleteTopic(ctx, &multiraftv1.DeleteTopicRequest{
		Topic: &multiraftv1.DeleteTopicRequest_TopicId{TopicId: topicID},
	})
	if err != nil {
		return err
	}

	awaitTopicDeleted(ctx, d.deps, topicID)
	if resp.GetWasDeleted() {
		return reason.Errorf(reason.UnknownTopic, "the topic has already been deleted")
	}
	return nil
}

// AddPartitions increases a topic's partition count and waits until the new partitions have leaders
// or ctx is about to expire. It fails with reason.InvalidArgument if the topic already has that many
// partitions.
func (d *Direct) AddPartitions(ctx context.Context, t *metav1.Topic, partitions uint32) error {
	return d.AddAssignedPartitions(ctx, t, partitions, nil)
}

// AddAssignedPartitions is like AddPartitions, but places the new partitions on the given nodes.
func (d *Direct) AddAssignedPartitions(ctx context.Context, t *metav1.Topic, partitions uint32, all Assignments) error {
	resp, err := d.broker.TopicAdmin.AddPartitions(ctx, &multiraftv1.AddPartitionsRequest{
		Topic:       &multiraftv1.AddPartitionsRequest_TopicId{TopicId: t.GetTopicId()},
		Partitions:  partitions,
		Assignments: all,
	})
	if err != nil {
		return err
	}

	// Wait until this node has applied the change, so that the client's next request sees the new
	// partitions.
	d.deps.callTracker.PollUntil(ctx, func() bool {
		now, ok := d.Table().Meta.Topic(t.GetTopicId())
		return !ok || len(now.GetPartitions()) >= int(partitions)
	})
	if resp.GetUnchanged() {
		return reason.InvalidField("partitions", "the topic already has %d partitions", partitions)
	}
	return nil
}

// Partition describes a partition's leader and replicas, for metadata responses.
type Partition struct {
	dispatch.Leader
	// Replicas lists the nodes that have a replica, with the preferred leader first. Adding and
	// Removing list the nodes that gain or lose a replica in a move that is in progress.
	Replicas, Adding, Removing []raftcore.NodeID
	Moving                     bool
	// OutOfSync lists the nodes whose replicas are not in sync, as far as the leader has announced.
	OutOfSync []raftcore.NodeID
}

// Partition describes a partition from local state, without querying other nodes.
func (d *Direct) Partition(p *metav1.Partition) Partition {
	g := metadata.RaftGroupOfPartition(p)
	v := describePlacement(g, d.deps.backend.Leader(g.ID))
	if core, ok := d.deps.backend.(*dispatch.Core); ok {
		v.OutOfSync = core.NodesOutsideISR(g.ID)
	}
	return v
}

// describePlacement returns the leader and replicas of Raft group g as Kafka clients see them.
//
// It hides automatic moves. Otherwise kafka-reassign-partitions would refuse to start while the
// cluster rebalances, and monitoring tools would count the partition as under-replicated. During an
// automatic move it lists the old replicas, until the move ends or a new replica becomes the
// leader.
func describePlacement(g metadata.Group, leader dispatch.Leader) Partition {
	v := Partition{Leader: leader, Moving: g.Moving && !g.Open.Automatic()}
	for _, m := range g.Current {
		v.Replicas = append(v.Replicas, m.Node)
	}

	target := g.Open.Nodes()
	if !v.Moving {
		if slices.Contains(target, leader.Node) && !slices.Contains(v.Replicas, leader.Node) {
			v.Replicas = target
		}
		return v
	}

	for _, n := range target {
		if !slices.Contains(v.Replicas, n) {
			v.Adding = append(v.Adding, n)
		}
	}

	for _, n := range v.Replicas {
		if !slices.Contains(target, n) {
			v.Removing = append(v.Removing, n)
		}
	}
	return v
}

// TransferLeader transfers a partition's leadership to a node and returns once that node is the
// leader.
func (d *Direct) TransferLeader(ctx context.Context, topic string, partition int32, to raftcore.NodeID) error {
	_, err := d.broker.PlacementAdmin.TransferLeader(ctx, &multiraftv1.TransferLeaderRequest{
		Topic:     topic,
		Partition: uint32(partition),
		NodeId:    uint64(to),
	})
	return err
}

// Move reassigns a partition to the given nodes, replacing any move in progress. If nodes is empty,
// it cancels the move in progress. It returns once the change is visible on this node, without
// waiting for the move to finish.
func (d *Direct) Move(ctx context.Context, topic string, partition int32, nodes []uint64) error {
	resp, err := d.broker.PlacementAdmin.MovePartition(ctx, &multiraftv1.MovePartitionRequest{
		Topic:     topic,
		Partition: uint32(partition),
		Nodes:     nodes,
		Supersede: len(nodes) > 0,
		Cancel:    len(nodes) == 0,
	})
	if err != nil {
		return err
	}

	// The move is committed, so a failed lookup only means that there is no partition to wait for.
	g, err := d.broker.PlacementAdmin.lookupPartitionRaftGroup(topic, uint32(partition))
	if err == nil {
		d.broker.PlacementAdmin.awaitMoveApplied(ctx, g, resp.GetTargetId())
	}
	return nil
}

// RecordBytes returns the size of a partition's records on this node, or false if the partition has
// no local replica.
func (d *Direct) RecordBytes(p *metav1.Partition) (int64, bool) {
	st := d.deps.statusCollector.localReplicaStatus(d.Table(), raftcore.GroupID(p.GetGroupId()))
	return st.GetRecordBytes(), st != nil
}

// DiskBytes returns the free space and the total size of this node's disk.
func (d *Direct) DiskBytes() (free, total uint64) { return d.deps.cfg.DiskSpace.Bytes() }

// The user and ACL operations below are forwarded to the metadata leader. A change is sent with the
// client's identity, and the leader authorizes it. A request that only lists users or ACLs is sent
// with this node's identity, so the caller must authorize it.

// Users lists all users, without their credentials.
func (d *Direct) Users(ctx context.Context) (*multiraftv1.ListUsersResponse, error) {
	return d.broker.AccessAdmin.ListUsers(access.ContextWithoutCaller(ctx), &multiraftv1.ListUsersRequest{})
}

// Rules lists all ACLs.
func (d *Direct) Rules(ctx context.Context) (all []acl.Rule, err error) {
	resp, err := d.broker.AccessAdmin.ListRules(access.ContextWithoutCaller(ctx), &multiraftv1.ListRulesRequest{})
	if err != nil {
		return nil, err
	}

	listed, err := parseACLs(resp.GetRules())
	for _, r := range listed {
		all = append(all, metadata.RuleFromProto(r))
	}
	return all, err
}

// ChangeRules adds and removes ACLs in one atomic change.
func (d *Direct) ChangeRules(ctx context.Context, add, remove []acl.Rule) error {
	return d.broker.AccessAdmin.changeAccessAndWait(ctx, func() (uint64, error) {
		resp, err := d.broker.AccessAdmin.ChangeRules(ctx, &multiraftv1.ChangeRulesRequest{
			Add:    toAPIAccessRules(add),
			Remove: toAPIAccessRules(remove),
		})
		return resp.GetRevision(), err
	})
}

// AlterUser changes a user's credentials and quotas.
func (d *Direct) AlterUser(ctx context.Context, req *multiraftv1.AlterUserRequest) error {
	return d.broker.AccessAdmin.changeAccessAndWait(ctx, func() (uint64, error) {
		resp, err := d.broker.AccessAdmin.AlterUser(ctx, req)
		return resp.GetRevision(), err
	})
}

func toAPIAccessRules(rules []acl.Rule) (all []*multiraftv1.AccessRule) {
	for _, r := range rules {
		all = append(all, toAPIAccessRule(r))
	}
	return all
}

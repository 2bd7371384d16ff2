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
)

// What Direct has for administrators goes to whoever leads the metadata group, as AdminService does.

// Node is this node's id.
func (d *Direct) Node() uint64 { return uint64(d.s.core.Node()) }

// RecordBytesMax is the largest record that this node takes.
func (d *Direct) RecordBytesMax() int { return d.s.cfg.RecordBytesMax }

// CreateTopic creates a topic, and waits until it is led, or ctx is about to end. config has how long its records are kept; settings
// are judged with that.
func (d *Direct) CreateTopic(ctx context.Context, name string, partitions, replicas uint32, config *metav1.TopicConfig, settings []*metav1.TopicSetting) error {
	id := uuid.New()
	_, err := d.b.Topics.CreateTopic(ctx, &multiraftv1.CreateTopicRequest{Name: name, Partitions: partitions, Replicas: replicas, RequestId: id[:],
		Retention: retentionProto(config), Settings: settingsProto(settings)})
	return err
}

// AlterTopic changes settings of a topic, and waits until this node knows.
func (d *Direct) AlterTopic(ctx context.Context, t *metav1.Topic, changes []*metav1.TopicSetting) error {
	resp, err := d.b.Topics.AlterTopic(ctx, &multiraftv1.AlterTopicRequest{Topic: &multiraftv1.AlterTopicRequest_TopicId{TopicId: t.GetTopicId()}, Settings: settingsProto(changes)})
	if err != nil {
		return err
	}
	want := &metav1.TopicConfig{RetentionMs: resp.GetRetention().GetRetentionMs(), RetentionBytes: resp.GetRetention().GetRetentionBytes(), Settings: settingsOf(resp.GetSettings())}
	d.s.calls.Poll(ctx, func() bool { // else who asks here next would see what was before
		now, ok := d.Table().Meta.Topic(t.GetTopicId())
		return !ok || proto.Equal(now.GetConfig(), want) || !proto.Equal(now.GetConfig(), t.GetConfig())
	})
	return nil
}

// DeleteTopic deletes a topic.
func (d *Direct) DeleteTopic(ctx context.Context, id uint64) error {
	_, err := d.b.Topics.DeleteTopic(ctx, &multiraftv1.DeleteTopicRequest{Topic: &multiraftv1.DeleteTopicRequest_TopicId{TopicId: id}})
	return err
}

// AddPartitions gives a topic more partitions, and waits until they are led, or ctx is about to end.
func (d *Direct) AddPartitions(ctx context.Context, t *metav1.Topic, partitions uint32) error {
	_, err := d.b.Topics.AddPartitions(ctx, &multiraftv1.AddPartitionsRequest{Topic: &multiraftv1.AddPartitionsRequest_TopicId{TopicId: t.GetTopicId()}, Partitions: partitions})
	if err != nil {
		return err
	}
	d.s.calls.Poll(ctx, func() bool { // else who asks here next would see fewer
		now, ok := d.Table().Meta.Topic(t.GetTopicId())
		return !ok || len(now.GetPartitions()) >= int(partitions)
	})
	return nil
}

// Partition is a partition as clients see it that look for its leader.
type Partition struct {
	dispatch.Leader
	// Replicas are the nodes that have one, the one that should lead first; Adding and Removing those that get one and lose one by a
	// move that is under way.
	Replicas, Adding, Removing []raftcore.NodeID
	Moving                     bool
}

// Partition describes a partition from what this node knows. It asks nobody.
func (d *Direct) Partition(p *metav1.Partition) Partition {
	g := metadata.GroupOf(p)
	v := Partition{Leader: d.s.core.Leader(g.ID), Moving: g.Moving}
	for _, m := range g.Current {
		v.Replicas = append(v.Replicas, m.Node)
	}
	if !g.Moving {
		return v
	}
	target := g.Open.Nodes()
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

// TransferLeader hands a partition's leadership to a node, and returns when that leads.
func (d *Direct) TransferLeader(ctx context.Context, topic string, partition int32, to raftcore.NodeID) error {
	_, err := d.b.Placement.TransferLeader(ctx, &multiraftv1.TransferLeaderRequest{Topic: topic, Partition: uint32(partition), NodeId: uint64(to)})
	return err
}

// Move moves a partition to other nodes, in place of a move that is under way; without nodes it takes that one back. It returns when
// the move has begun and this node knows.
func (d *Direct) Move(ctx context.Context, topic string, partition int32, nodes []uint64) error {
	resp, err := d.b.Placement.MovePartition(ctx, &multiraftv1.MovePartitionRequest{Topic: topic, Partition: uint32(partition), Nodes: nodes, Supersede: len(nodes) > 0, Cancel: len(nodes) == 0})
	if err != nil {
		return err
	}
	g, err := d.b.Placement.partitionNamed(topic, uint32(partition))
	if err == nil {
		d.b.Placement.awaitTarget(ctx, g, resp.GetTargetId())
	}
	return err
}

// RecordBytes is how large a partition's records are here; false = it has no replica here.
func (d *Direct) RecordBytes(p *metav1.Partition) (int64, bool) {
	st := d.s.inspector.statusOf(d.Table(), raftcore.GroupID(p.GetGroupId()))
	return st.GetRecordBytes(), st != nil
}

// DiskBytes is how much room there is on this node's disk, and how large that is.
func (d *Direct) DiskBytes() (free, total uint64) { return d.s.cfg.Space.Bytes() }

// What Direct has for users and rules goes to whoever leads the metadata group, as AccessService does. Changes are made for who asks, and
// that node asks once more whether he may. What there is it tells this node: which right it takes to see it depends on the protocol.

// Users are all users, without their keys.
func (d *Direct) Users(ctx context.Context) (*multiraftv1.ListUsersResponse, error) {
	return d.b.Access.ListUsers(access.AsNode(ctx), &multiraftv1.ListUsersRequest{})
}

// Rules are all rules.
func (d *Direct) Rules(ctx context.Context) (all []acl.Rule, err error) {
	resp, err := d.b.Access.ListRules(access.AsNode(ctx), &multiraftv1.ListRulesRequest{})
	if err != nil {
		return nil, err
	}
	listed, err := rulesOf(resp.GetRules())
	for _, r := range listed {
		all = append(all, metadata.RuleOf(r))
	}
	return all, err
}

// ChangeRules adds rules and removes others, all or none.
func (d *Direct) ChangeRules(ctx context.Context, add, remove []acl.Rule) error {
	return d.showing(ctx, func() error {
		_, err := d.b.Access.ChangeRules(ctx, &multiraftv1.ChangeRulesRequest{Add: ruleProtos(add), Remove: ruleProtos(remove)})
		return err
	})
}

// AlterUser changes keys and quotas.
func (d *Direct) AlterUser(ctx context.Context, req *multiraftv1.AlterUserRequest) error {
	return d.showing(ctx, func() error {
		_, err := d.b.Access.AlterUser(ctx, req)
		return err
	})
}

// showing makes a change, and waits until it shows here: else who logs in here next would be refused.
func (d *Direct) showing(ctx context.Context, change func() error) error {
	ctx, cancel := Bounded(ctx)
	defer cancel()
	before := d.Table().Meta.Access().Revision()
	err := change()
	if err == nil {
		d.s.calls.Poll(ctx, func() bool { return d.Table().Meta.Access().Revision() > before })
	}
	return err
}

func ruleProtos(rules []acl.Rule) (all []*multiraftv1.AccessRule) {
	for _, r := range rules {
		all = append(all, ruleProto(r))
	}
	return all
}

package api

import (
	"context"
	"slices"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/reason"
)

// What each call needs stands in one table. A call without a row is nobody's, and fails a test.

// asking is about one call: whether its caller may make it, and what of the answer it may see.
type asking struct {
	ctx context.Context
	s   *shared
}

// need says what one kind of call takes. Either may be nil.
type need struct {
	may func(*asking, any) error
	see func(*asking, any)
}

// open is for calls that need no right.
func open(*asking, any) error { return nil }

func may[T any](f func(*asking, T) error) func(*asking, any) error {
	return func(q *asking, req any) error { return f(q, req.(T)) }
}

func see[T any](f func(*asking, T)) func(*asking, any) {
	return func(q *asking, resp any) { f(q, resp.(T)) }
}

// needs is the table, by the calls' full names. Kafka's requests have theirs in router/kafka; where both can do the same, they need the same.
var needs = map[string]need{
	multiraftv1.LogService_InitProducer_FullMethodName: {may: may(func(q *asking, _ *multiraftv1.InitProducerRequest) error {
		return q.s.cfg.Gate.MaySome(q.ctx, acl.Write, acl.Topic)
	})},
	// Of streams the services ask for each item, and each time that they read.
	multiraftv1.LogService_Append_FullMethodName: {may: open},
	multiraftv1.LogService_Read_FullMethodName:   {may: open},
	multiraftv1.LogService_AppendOnce_FullMethodName: {may: may(func(q *asking, r *multiraftv1.AppendOnceRequest) error {
		return q.topic(acl.Write, r.GetItem().GetTopicId())
	})},
	multiraftv1.LogService_Describe_FullMethodName: {may: may(func(q *asking, r *multiraftv1.DescribeRequest) error {
		return q.namedTopic(acl.Describe, r)
	})},

	multiraftv1.AdminService_CreateTopic_FullMethodName: {may: may(func(q *asking, r *multiraftv1.CreateTopicRequest) error {
		return q.create(r.GetName())
	})},
	multiraftv1.AdminService_AlterTopic_FullMethodName: {may: may(func(q *asking, r *multiraftv1.AlterTopicRequest) error {
		if r.Replicas != nil {
			if err := q.cluster(acl.Alter); err != nil {
				return err
			}
		}
		return q.namedTopic(acl.AlterConfigs, r)
	})},
	multiraftv1.AdminService_AddPartitions_FullMethodName: {may: may(func(q *asking, r *multiraftv1.AddPartitionsRequest) error {
		return q.namedTopic(acl.Alter, r)
	})},
	multiraftv1.AdminService_DeleteTopic_FullMethodName: {may: may(func(q *asking, r *multiraftv1.DeleteTopicRequest) error {
		return q.namedTopic(acl.Delete, r)
	})},
	multiraftv1.AdminService_UndeleteTopic_FullMethodName: {may: may(func(q *asking, r *multiraftv1.UndeleteTopicRequest) error {
		if err := q.namedTopic(acl.Delete, r); err != nil || r.GetNewName() == "" {
			return err
		}
		return q.create(r.GetNewName())
	})},
	multiraftv1.AdminService_ListDeletedTopics_FullMethodName: {may: open, see: see(func(q *asking, r *multiraftv1.ListDeletedTopicsResponse) {
		r.Topics = slices.DeleteFunc(r.GetTopics(), func(t *multiraftv1.DeletedTopicSummary) bool { return !q.seesTopic(t.GetName()) })
	})},
	multiraftv1.AdminService_KeepDeletedTopics_FullMethodName: {may: onCluster(acl.AlterConfigs)},
	multiraftv1.AdminService_ListTopics_FullMethodName: {may: open, see: see(func(q *asking, r *multiraftv1.ListTopicsResponse) {
		r.Topics = slices.DeleteFunc(r.GetTopics(), func(t *multiraftv1.TopicSummary) bool { return !q.seesTopic(t.GetName()) })
	})},

	// What follows names all topics and groups of consumers, or may.
	multiraftv1.AdminService_ClusterStatus_FullMethodName: {may: overview},
	multiraftv1.AdminService_ClusterHealth_FullMethodName: {may: overview},
	multiraftv1.AdminService_DescribeGroup_FullMethodName: {may: overview},
	multiraftv1.AdminService_NodeStatus_FullMethodName:    {may: overview},
	multiraftv1.AdminService_CanStop_FullMethodName:       {may: overview},
	multiraftv1.AdminService_GetTrace_FullMethodName:      {may: overview},

	multiraftv1.AdminService_RegisterNode_FullMethodName:    {may: onCluster(acl.ClusterAction)},
	multiraftv1.AdminService_JoinNode_FullMethodName:        {may: onCluster(acl.ClusterAction)},
	multiraftv1.AdminService_DrainNode_FullMethodName:       {may: onCluster(acl.Alter)},
	multiraftv1.AdminService_RemoveNode_FullMethodName:      {may: onCluster(acl.Alter)},
	multiraftv1.AdminService_FinalizeUpgrade_FullMethodName: {may: onCluster(acl.Alter)},
	multiraftv1.AdminService_MovePartition_FullMethodName:   {may: onCluster(acl.Alter)},
	multiraftv1.AdminService_TransferLeader_FullMethodName:  {may: onCluster(acl.Alter)},

	multiraftv1.ConsumerService_ListConsumerGroups_FullMethodName: {may: open, see: see(func(q *asking, r *multiraftv1.ListConsumerGroupsResponse) {
		r.Groups = slices.DeleteFunc(r.GetGroups(), func(g *multiraftv1.ConsumerGroupSummary) bool { return !q.sees(acl.Group, g.GetGroup()) })
		for _, g := range r.GetGroups() {
			g.Behind = slices.DeleteFunc(g.GetBehind(), func(t *multiraftv1.TopicLag) bool { return !q.seesTopic(t.GetTopic()) })
		}
	})},
	multiraftv1.ConsumerService_DescribeConsumerGroup_FullMethodName: {may: may(func(q *asking, r *multiraftv1.DescribeConsumerGroupRequest) error {
		return q.group(acl.Describe, r.GetGroup())
	}), see: see(seeGroup)},
	multiraftv1.ConsumerService_CommitOffsets_FullMethodName: {may: may(func(q *asking, r *multiraftv1.CommitOffsetsRequest) error {
		err := q.group(acl.Read, r.GetGroup())
		for _, o := range r.GetOffsets() {
			if err == nil {
				err = q.topic(acl.Read, o.GetTopicId())
			}
		}
		return err
	})},
	multiraftv1.ConsumerService_ConsumerHeartbeat_FullMethodName: {may: may(func(q *asking, r *multiraftv1.ConsumerHeartbeatRequest) error {
		err := q.group(acl.Read, r.GetGroup())
		for _, name := range r.GetTopics() {
			if err == nil {
				err = q.s.cfg.Gate.May(q.ctx, acl.Read, acl.Resource{Kind: acl.Topic, Name: name})
			}
		}
		return err
	})},
	multiraftv1.ConsumerService_DeleteConsumerGroup_FullMethodName: {may: may(func(q *asking, r *multiraftv1.DeleteConsumerGroupRequest) error {
		return q.group(acl.Delete, r.GetGroup())
	})},
	multiraftv1.ConsumerService_MeasureLag_FullMethodName: {may: onCluster(acl.ClusterAction)},

	multiraftv1.AccessService_CreateUser_FullMethodName:       {may: onCluster(acl.Alter)},
	multiraftv1.AccessService_AlterUser_FullMethodName:        {may: may(alterSomebody)},
	multiraftv1.AccessService_DeleteUser_FullMethodName:       {may: onCluster(acl.Alter)},
	multiraftv1.AccessService_ListUsers_FullMethodName:        {may: onCluster(acl.Describe)},
	multiraftv1.AccessService_ChangeRules_FullMethodName:      {may: onCluster(acl.Alter)},
	multiraftv1.AccessService_ListRules_FullMethodName:        {may: onCluster(acl.Describe)},
	multiraftv1.AccessService_ExplainAccess_FullMethodName:    {may: onCluster(acl.Describe)},
	multiraftv1.AccessService_SetAuthorization_FullMethodName: {may: onCluster(acl.Alter)},
}

// alterSomebody lets everybody have another password who knows the one before. For quotas the right to alter settings does, as in Kafka.
func alterSomebody(q *asking, r *multiraftv1.AlterUserRequest) error {
	who, _ := access.Of(q.ctx)
	switch {
	case r.Quota == nil && !r.GetPartly() && who.User != "" && who.User == r.GetName():
		return nil
	case r.Quota != nil && len(r.GetKeys()) == 0 && q.s.cfg.Gate.Allows(q.ctx, acl.AlterConfigs, acl.TheCluster):
		return nil
	}
	return q.cluster(acl.Alter)
}

// ours are the services whose calls are asked for; the others, health and reflection, say nothing about a cluster.
func ours(method string) bool {
	for _, s := range []string{multiraftv1.LogService_ServiceDesc.ServiceName, multiraftv1.AdminService_ServiceDesc.ServiceName, multiraftv1.ConsumerService_ServiceDesc.ServiceName, multiraftv1.AccessService_ServiceDesc.ServiceName} {
		if len(method) > len(s)+1 && method[1:len(s)+1] == s {
			return true
		}
	}
	return false
}

func (q *asking) ask(method string, req any) error {
	if !q.s.cfg.Gate.On() || !ours(method) {
		return nil
	}
	n, ok := needs[method]
	if !ok {
		return fail(reason.NotAllowed, "access denied: this node has no permission check defined for gRPC method %s", method)
	}
	return n.may(q, req)
}

func (q *asking) trim(method string, resp any) {
	if n := needs[method]; n.see != nil && q.s.cfg.Gate.On() {
		n.see(q, resp)
	}
}

func onCluster(op acl.Operation) func(*asking, any) error {
	return func(q *asking, _ any) error { return q.cluster(op) }
}

// overview is for answers that name whatever there is. A node that knows of none yet has nothing to name, and can say what it waits for.
func overview(q *asking, _ any) error {
	if len(q.s.cfg.Core.Table().Meta.Nodes()) == 0 {
		return nil
	}
	if err := q.cluster(acl.Describe); err != nil {
		return err
	}
	if err := q.s.cfg.Gate.MayAll(q.ctx, acl.Describe, acl.Topic); err != nil {
		return err
	}
	return q.s.cfg.Gate.MayAll(q.ctx, acl.Describe, acl.Group)
}

// MayOverview says whether the caller in ctx may see what names all topics and groups.
func (s *Services) MayOverview(ctx context.Context) error {
	return overview(&asking{ctx: ctx, s: s.shared}, nil)
}

func (q *asking) cluster(op acl.Operation) error {
	return q.s.cfg.Gate.May(q.ctx, op, acl.TheCluster)
}

func (q *asking) group(op acl.Operation, name string) error {
	return q.s.cfg.Gate.May(q.ctx, op, acl.Resource{Kind: acl.Group, Name: name})
}

func (q *asking) sees(kind acl.Kind, name string) bool {
	return q.s.cfg.Gate.Sees(q.ctx, acl.Resource{Kind: kind, Name: name})
}

func (q *asking) seesTopic(name string) bool { return q.sees(acl.Topic, name) }

// create is for a new topic: who may create any may create this one.
func (q *asking) create(name string) error {
	return q.s.cfg.Gate.May(q.ctx, acl.Create, acl.Resource{Kind: acl.Topic, Name: name}, acl.TheCluster)
}

// topic is for requests that name a topic by its id.
func (q *asking) topic(op acl.Operation, id uint64) error {
	return q.s.broker.Access.MayTopic(q.ctx, op, id)
}

// topicNamer is a request that names a topic, by name or id.
type topicNamer interface {
	GetName() string
	GetTopicId() uint64
}

// namedTopic is for requests that name a topic by name or id.
func (q *asking) namedTopic(op acl.Operation, r topicNamer) error {
	if id := r.GetTopicId(); id != 0 {
		return q.topic(op, id)
	}
	return q.s.cfg.Gate.May(q.ctx, op, acl.Resource{Kind: acl.Topic, Name: r.GetName()})
}

// seeGroup leaves out the topics that somebody may not know of, though a group reads them.
func seeGroup(q *asking, r *multiraftv1.DescribeConsumerGroupResponse) {
	hidden := func(p *multiraftv1.TopicPartition) bool { return !q.seesTopic(p.GetTopic()) }
	before := len(r.GetPositions())
	r.Positions = slices.DeleteFunc(r.GetPositions(), func(p *multiraftv1.ConsumerPosition) bool { return !q.seesTopic(p.GetTopic()) })
	for _, m := range r.GetMembers() {
		m.Partitions = slices.DeleteFunc(m.GetPartitions(), hidden)
	}
	if len(r.GetPositions()) < before {
		r.Notes = nil // they name topics in their text
	}
}

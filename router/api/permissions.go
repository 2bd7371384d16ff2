package api

import (
	"context"
	"slices"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/reason"
)

// The rpcPolicies map in this file defines the permissions that each RPC requires. An RPC without
// an entry is denied to every caller.

// authorizer checks the permissions of one call and filters its response.
type authorizer struct {
	ctx  context.Context
	deps *serviceDeps
}

// rpcAuthorizationPolicy defines the authorization of one RPC. authorizeRequest accepts or denies
// the request. The optional filterResponse removes from the response any resources that the caller
// may not describe.
type rpcAuthorizationPolicy struct {
	authorizeRequest func(*authorizer, any) error
	filterResponse   func(*authorizer, any)
}

// allowAnyCaller is the check for RPCs that require no permission.
func allowAnyCaller(*authorizer, any) error { return nil }

func adaptRequestCheck[T any](f func(*authorizer, T) error) func(*authorizer, any) error {
	return func(a *authorizer, req any) error { return f(a, req.(T)) }
}

func adaptResponseFilter[T any](f func(*authorizer, T)) func(*authorizer, any) {
	return func(a *authorizer, resp any) { f(a, resp.(T)) }
}

// rpcPolicies holds the policy of each RPC, by full method name. Package router/kafka has its own
// checks. Equivalent operations must require the same permissions in both protocols.
var rpcPolicies = map[string]rpcAuthorizationPolicy{
	multiraftv1.LogService_InitProducer_FullMethodName: {
		authorizeRequest: adaptRequestCheck(func(a *authorizer, _ *multiraftv1.InitProducerRequest) error {
			return a.deps.cfg.Gate.MaySome(a.ctx, acl.Write, acl.Topic)
		}),
	},
	// Append and Read are streams. The broker checks the ACLs for each appended item and each read,
	// so no check is needed here.
	multiraftv1.LogService_Append_FullMethodName: {authorizeRequest: allowAnyCaller},
	multiraftv1.LogService_Read_FullMethodName:   {authorizeRequest: allowAnyCaller},
	multiraftv1.LogService_AppendOnce_FullMethodName: {
		authorizeRequest: adaptRequestCheck(func(a *authorizer, r *multiraftv1.AppendOnceRequest) error {
			err := a.authorizeTopicOpByID(acl.Write, r.GetItem().GetTopicId())
			if err != nil || r.GetItem().GetTransactionalId() == "" {
				return err
			}
			return authorizeTransactionalProducer(a, r.GetItem())
		}),
	},
	multiraftv1.LogService_Describe_FullMethodName: {
		authorizeRequest: adaptRequestCheck(func(a *authorizer, r *multiraftv1.DescribeRequest) error {
			return a.authorizeTopicOp(acl.Describe, r)
		}),
	},

	multiraftv1.TransactionService_InitTransactions_FullMethodName: {
		authorizeRequest: adaptRequestCheck(authorizeTransactionalProducer),
	},
	multiraftv1.TransactionService_CommitTransactionOffsets_FullMethodName: {
		authorizeRequest: adaptRequestCheck(authorizeTransactionOffsets),
	},
	multiraftv1.TransactionService_EndTransaction_FullMethodName: {
		authorizeRequest: adaptRequestCheck(authorizeTransactionalProducer),
	},

	multiraftv1.AdminService_CreateTopic_FullMethodName: {
		authorizeRequest: adaptRequestCheck(func(a *authorizer, r *multiraftv1.CreateTopicRequest) error {
			return a.authorizeCreateTopic(r.GetName())
		}),
	},
	multiraftv1.AdminService_AlterTopic_FullMethodName: {
		authorizeRequest: adaptRequestCheck(func(a *authorizer, r *multiraftv1.AlterTopicRequest) error {
			if r.Replicas != nil {
				if err := a.authorizeClusterOp(acl.Alter); err != nil {
					return err
				}
			}
			return a.authorizeTopicOp(acl.AlterConfigs, r)
		}),
	},
	multiraftv1.AdminService_AddPartitions_FullMethodName: {
		authorizeRequest: adaptRequestCheck(func(a *authorizer, r *multiraftv1.AddPartitionsRequest) error {
			return a.authorizeTopicOp(acl.Alter, r)
		}),
	},
	multiraftv1.AdminService_DeleteTopic_FullMethodName: {
		authorizeRequest: adaptRequestCheck(func(a *authorizer, r *multiraftv1.DeleteTopicRequest) error {
			return a.authorizeTopicOp(acl.Delete, r)
		}),
	},
	multiraftv1.AdminService_UndeleteTopic_FullMethodName: {
		authorizeRequest: adaptRequestCheck(func(a *authorizer, r *multiraftv1.UndeleteTopicRequest) error {
			if err := a.authorizeTopicOp(acl.Delete, r); err != nil || r.GetNewName() == "" {
				return err
			}
			return a.authorizeCreateTopic(r.GetNewName())
		}),
	},
	multiraftv1.AdminService_ListDeletedTopics_FullMethodName: {
		authorizeRequest: allowAnyCaller,
		filterResponse: adaptResponseFilter(func(a *authorizer, r *multiraftv1.ListDeletedTopicsResponse) {
			r.Topics = slices.DeleteFunc(r.GetTopics(), func(t *multiraftv1.DeletedTopicSummary) bool {
				return !a.canDescribeTopic(t.GetName())
			})
		}),
	},
	multiraftv1.AdminService_KeepDeletedTopics_FullMethodName: {
		authorizeRequest: requireClusterPermission(acl.AlterConfigs),
	},
	multiraftv1.AdminService_ListTopics_FullMethodName: {
		authorizeRequest: allowAnyCaller,
		filterResponse: adaptResponseFilter(func(a *authorizer, r *multiraftv1.ListTopicsResponse) {
			r.Topics = slices.DeleteFunc(r.GetTopics(), func(t *multiraftv1.TopicSummary) bool {
				return !a.canDescribeTopic(t.GetName())
			})
		}),
	},

	multiraftv1.AdminService_ListAutoCreateBlocks_FullMethodName: {
		authorizeRequest: allowAnyCaller,
		filterResponse: adaptResponseFilter(func(a *authorizer, r *multiraftv1.ListAutoCreateBlocksResponse) {
			r.Blocks = slices.DeleteFunc(r.GetBlocks(), func(b *multiraftv1.AutoCreateBlock) bool {
				return !a.canDescribeTopic(b.GetName())
			})
		}),
	},
	multiraftv1.AdminService_UnblockAutoCreate_FullMethodName: {authorizeRequest: requireClusterPermission(acl.Alter)},
	multiraftv1.AdminService_BlockAutoCreate_FullMethodName: {
		authorizeRequest: requireClusterPermission(acl.ClusterAction),
	},

	// These responses can name any topic or consumer group, so the caller must be allowed to
	// describe all of them.
	multiraftv1.AdminService_ClusterStatus_FullMethodName: {authorizeRequest: authorizeDescribeAll},
	multiraftv1.AdminService_ClusterHealth_FullMethodName: {authorizeRequest: authorizeDescribeAll},
	multiraftv1.AdminService_DescribeGroup_FullMethodName: {authorizeRequest: authorizeDescribeAll},
	multiraftv1.AdminService_NodeStatus_FullMethodName:    {authorizeRequest: authorizeDescribeAll},
	multiraftv1.AdminService_CanStop_FullMethodName:       {authorizeRequest: authorizeDescribeAll},
	multiraftv1.AdminService_GetTrace_FullMethodName:      {authorizeRequest: authorizeDescribeAll},

	multiraftv1.AdminService_RegisterNode_FullMethodName: {
		authorizeRequest: requireClusterPermission(acl.ClusterAction),
	},
	multiraftv1.AdminService_JoinNode_FullMethodName: {
		authorizeRequest: requireClusterPermission(acl.ClusterAction),
	},
	multiraftv1.AdminService_DrainNode_FullMethodName:       {authorizeRequest: requireClusterPermission(acl.Alter)},
	multiraftv1.AdminService_RemoveNode_FullMethodName:      {authorizeRequest: requireClusterPermission(acl.Alter)},
	multiraftv1.AdminService_FinalizeUpgrade_FullMethodName: {authorizeRequest: requireClusterPermission(acl.Alter)},
	multiraftv1.AdminService_MovePartition_FullMethodName:   {authorizeRequest: requireClusterPermission(acl.Alter)},
	multiraftv1.AdminService_TransferLeader_FullMethodName:  {authorizeRequest: requireClusterPermission(acl.Alter)},

	multiraftv1.AdminService_DescribeRebalancing_FullMethodName: {authorizeRequest: authorizeDescribeAll},
	multiraftv1.AdminService_SetRebalancing_FullMethodName: {
		authorizeRequest: requireClusterPermission(acl.Alter),
	},
	multiraftv1.AdminService_UnpinPartitions_FullMethodName: {
		authorizeRequest: requireClusterPermission(acl.Alter),
	},

	multiraftv1.AdminService_FindCorruptPack_FullMethodName: {authorizeRequest: adaptRequestCheck(authorizePackDrop)},
	multiraftv1.AdminService_DropCorruptPack_FullMethodName: {authorizeRequest: adaptRequestCheck(authorizePackDrop)},

	// These RPCs need no filterResponse, because package broker already omits the transactional IDs
	// and topics that the caller may not see. It has to do that itself, before it cuts a list to
	// the maximum length.
	multiraftv1.TransactionAdminService_ListTransactions_FullMethodName: {authorizeRequest: allowAnyCaller},
	multiraftv1.TransactionAdminService_DescribeTransaction_FullMethodName: {
		authorizeRequest: adaptRequestCheck(func(a *authorizer, r *multiraftv1.DescribeTransactionRequest) error {
			return a.deps.cfg.Gate.May(a.ctx, acl.Describe, acl.Resource{
				Kind: acl.TransactionalID,
				Name: r.GetTransactionalId(),
			})
		}),
	},
	multiraftv1.TransactionAdminService_AbortTransaction_FullMethodName: {
		authorizeRequest: requireClusterPermission(acl.Alter),
	},

	multiraftv1.ConsumerService_ListConsumerGroups_FullMethodName: {
		authorizeRequest: allowAnyCaller,
		filterResponse: adaptResponseFilter(func(a *authorizer, r *multiraftv1.ListConsumerGroupsResponse) {
			r.Groups = slices.DeleteFunc(r.GetGroups(), func(g *multiraftv1.ConsumerGroupSummary) bool {
				return !a.canDescribe(acl.Group, g.GetGroup())
			})
			for _, g := range r.GetGroups() {
				g.Behind = slices.DeleteFunc(g.GetBehind(), func(t *multiraftv1.TopicLag) bool {
					return !a.canDescribeTopic(t.GetTopic())
				})
			}
		}),
	},
	multiraftv1.ConsumerService_DescribeConsumerGroup_FullMethodName: {
		authorizeRequest: adaptRequestCheck(func(a *authorizer, r *multiraftv1.DescribeConsumerGroupRequest) error {
			return a.authorizeConsumerGroupOp(acl.Describe, r.GetGroup())
		}),
		filterResponse: adaptResponseFilter(removeUnauthorizedTopics),
	},
	multiraftv1.ConsumerService_CommitOffsets_FullMethodName: {
		authorizeRequest: adaptRequestCheck(authorizeOffsetCommit),
	},
	multiraftv1.ConsumerService_ConsumerHeartbeat_FullMethodName: {
		authorizeRequest: adaptRequestCheck(func(a *authorizer, r *multiraftv1.ConsumerHeartbeatRequest) error {
			err := a.authorizeConsumerGroupOp(acl.Read, r.GetGroup())
			for _, name := range r.GetTopics() {
				if err == nil {
					err = a.deps.cfg.Gate.May(a.ctx, acl.Read, acl.Resource{Kind: acl.Topic, Name: name})
				}
			}
			return err
		}),
	},
	multiraftv1.ConsumerService_DeleteConsumerGroup_FullMethodName: {
		authorizeRequest: adaptRequestCheck(func(a *authorizer, r *multiraftv1.DeleteConsumerGroupRequest) error {
			return a.authorizeConsumerGroupOp(acl.Delete, r.GetGroup())
		}),
	},
	multiraftv1.ConsumerService_MeasureLag_FullMethodName: {
		authorizeRequest: requireClusterPermission(acl.ClusterAction),
	},

	multiraftv1.AccessService_CreateUser_FullMethodName: {authorizeRequest: requireClusterPermission(acl.Alter)},
	multiraftv1.AccessService_AlterUser_FullMethodName: {
		authorizeRequest: adaptRequestCheck(authorizeAlterUser),
	},
	multiraftv1.AccessService_DeleteUser_FullMethodName: {authorizeRequest: requireClusterPermission(acl.Alter)},
	multiraftv1.AccessService_ListUsers_FullMethodName: {
		authorizeRequest: requireClusterPermission(acl.Describe),
	},
	multiraftv1.AccessService_ChangeRules_FullMethodName: {authorizeRequest: requireClusterPermission(acl.Alter)},
	multiraftv1.AccessService_ListRules_FullMethodName: {
		authorizeRequest: requireClusterPermission(acl.Describe),
	},
	multiraftv1.AccessService_ExplainAccess_FullMethodName: {
		authorizeRequest: requireClusterPermission(acl.Describe),
	},
	multiraftv1.AccessService_SetAuthorization_FullMethodName: {authorizeRequest: requireClusterPermission(acl.Alter)},
}

func authorizeOffsetCommit(a *authorizer, r *multiraftv1.CommitOffsetsRequest) error {
	err := a.authorizeConsumerGroupOp(acl.Read, r.GetGroup())
	for _, o := range r.GetOffsets() {
		if err == nil {
			err = a.authorizeTopicOpByID(acl.Read, o.GetTopicId())
		}
	}
	return err
}

// authorizeAlterUser authorizes an AlterUser request:
//   - A logged-in user may always change their own password.
//   - Changing a quota requires the alter-configs permission on the cluster, as in Kafka.
//   - The alter permission on the cluster allows any change.
func authorizeAlterUser(a *authorizer, r *multiraftv1.AlterUserRequest) error {
	caller, _ := access.CallerFromContext(a.ctx)
	switch {
	case r.Quota == nil && !r.GetPartly() && caller.User != "" && caller.User == r.GetName():
		return nil
	case r.Quota != nil && len(r.GetKeys()) == 0 &&
		a.deps.cfg.Gate.Allows(a.ctx, acl.AlterConfigs, acl.ClusterResource):
		return nil
	}
	return a.authorizeClusterOp(acl.Alter)
}

// isMultiraftMethod reports whether method belongs to one of multiraftd's own services, which need
// authorization. The gRPC health and reflection services need none, because they reveal nothing
// about the cluster.
func isMultiraftMethod(method string) bool {
	for _, s := range []string{
		multiraftv1.LogService_ServiceDesc.ServiceName,
		multiraftv1.AdminService_ServiceDesc.ServiceName,
		multiraftv1.ConsumerService_ServiceDesc.ServiceName,
		multiraftv1.AccessService_ServiceDesc.ServiceName,
		multiraftv1.TransactionService_ServiceDesc.ServiceName,
		multiraftv1.TransactionAdminService_ServiceDesc.ServiceName,
	} {
		if len(method) > len(s)+1 && method[1:len(s)+1] == s {
			return true
		}
	}
	return false
}

func (a *authorizer) authorizeRequest(method string, req any) error {
	if !a.deps.cfg.Gate.On() || !isMultiraftMethod(method) {
		return nil
	}
	if err := a.deps.cfg.Gate.CheckAuthenticated(a.ctx); err != nil {
		return err
	}

	n, ok := rpcPolicies[method]
	if !ok {
		return rpcErrorf(reason.NotAllowed,
			"access denied: this node has no permission check defined for gRPC method %s", method)
	}
	return n.authorizeRequest(a, req)
}

func (a *authorizer) filterResponse(method string, resp any) {
	if n := rpcPolicies[method]; n.filterResponse != nil && a.deps.cfg.Gate.On() {
		n.filterResponse(a, resp)
	}
}

func requireClusterPermission(op acl.Operation) func(*authorizer, any) error {
	return func(a *authorizer, _ any) error { return a.authorizeClusterOp(op) }
}

// authorizeDescribeAll requires the describe permission on the cluster, on all topics and on all
// consumer groups.
//
// It allows every caller while the cluster metadata lists no nodes. Such a cluster has no data to
// reveal, and the operator needs the cluster status to debug the bootstrap.
func authorizeDescribeAll(a *authorizer, _ any) error {
	if len(a.deps.cfg.Core.Table().Meta.Nodes()) == 0 {
		return nil
	}
	if err := a.authorizeClusterOp(acl.Describe); err != nil {
		return err
	}
	if err := a.deps.cfg.Gate.MayAll(a.ctx, acl.Describe, acl.Topic); err != nil {
		return err
	}
	return a.deps.cfg.Gate.MayAll(a.ctx, acl.Describe, acl.Group)
}

// MayOverview returns nil if the caller in ctx may describe the cluster, all topics and all
// consumer groups.
func (s *Services) MayOverview(ctx context.Context) error {
	return authorizeDescribeAll(&authorizer{ctx: ctx, deps: s.serviceDeps}, nil)
}

func (a *authorizer) authorizeClusterOp(op acl.Operation) error {
	return a.deps.cfg.Gate.May(a.ctx, op, acl.ClusterResource)
}

func (a *authorizer) authorizeConsumerGroupOp(op acl.Operation, name string) error {
	return a.deps.cfg.Gate.May(a.ctx, op, acl.Resource{Kind: acl.Group, Name: name})
}

func (a *authorizer) canDescribe(kind acl.Kind, name string) bool {
	return a.deps.cfg.Gate.Sees(a.ctx, acl.Resource{Kind: kind, Name: name})
}

func (a *authorizer) canDescribeTopic(name string) bool { return a.canDescribe(acl.Topic, name) }

// authorizeCreateTopic checks that the caller has the create permission on either the named topic
// or the cluster.
func (a *authorizer) authorizeCreateTopic(name string) error {
	return a.deps.cfg.Gate.May(a.ctx, acl.Create, acl.Resource{Kind: acl.Topic, Name: name}, acl.ClusterResource)
}

// authorizeTopicOpByID requires op on the topic with the given ID.
func (a *authorizer) authorizeTopicOpByID(op acl.Operation, id uint64) error {
	return a.deps.broker.AccessAdmin.AuthorizeTopic(a.ctx, op, id)
}

// topicRequest is a request that identifies a topic by name or ID.
type topicRequest interface {
	GetName() string
	GetTopicId() uint64
}

// authorizeTopicOp requires op on the topic that r identifies.
func (a *authorizer) authorizeTopicOp(op acl.Operation, r topicRequest) error {
	if id := r.GetTopicId(); id != 0 {
		return a.authorizeTopicOpByID(op, id)
	}
	return a.deps.cfg.Gate.May(a.ctx, op, acl.Resource{Kind: acl.Topic, Name: r.GetName()})
}

// removeUnauthorizedTopics removes the topics that the caller may not describe from a consumer
// group's description.
func removeUnauthorizedTopics(a *authorizer, r *multiraftv1.DescribeConsumerGroupResponse) {
	hidden := func(p *multiraftv1.TopicPartition) bool { return !a.canDescribeTopic(p.GetTopic()) }
	before := len(r.GetPositions())
	r.Positions = slices.DeleteFunc(r.GetPositions(), func(p *multiraftv1.ConsumerPosition) bool {
		return !a.canDescribeTopic(p.GetTopic())
	})
	for _, m := range r.GetMembers() {
		m.Partitions = slices.DeleteFunc(m.GetPartitions(), hidden)
	}

	if len(r.GetPositions()) < before {
		r.Notes = nil // these free-text notes could name a hidden topic
	}
}

// authorizePackDrop requires the same permission as Kafka's DeleteRecords.
func authorizePackDrop(a *authorizer, r interface{ GetTopic() string }) error {
	return a.deps.cfg.Gate.May(a.ctx, acl.Delete, acl.Resource{Kind: acl.Topic, Name: r.GetTopic()})
}

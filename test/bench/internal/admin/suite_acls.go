package admin

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/client"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

const (
	// All ACLs of the fixture but one belong to aclUser, which is the worst case for the metadata.
	aclUser, aclPrincipal = "app", "User:" + aclUser
	otherPrincipal        = "User:other"
)

var aclSuite = suite{
	name: "acls", unit: "ACLs", smallSize: 500,
	grow: func(ctx context.Context, f *fixture, previous int) error {
		if previous == 0 && f.Nodes != nil {
			if err := f.acceptACLs(ctx); err != nil {
				return err
			}
		}
		return sequence(f.createACLsOp(otherPrincipal, aclTopics(1)).do, f.restoreACLs)(ctx)
	},
	cases: []benchCase{
		{name: "CreateACLs/all", goal: goal{peerRatioMax: 0.5}, plan: func(f *fixture) operation {
			return f.createACLsOp(aclPrincipal, aclTopics(f.size)).
				withSetup(f.deleteACLsOf(new(aclPrincipal))).withCleanup(f.awaitACLs)
		}},
		{name: "DescribeACLs/filtered", goal: goal{peerRatioMax: 3}, plan: func(f *fixture) operation {
			return kafkaOp[kmsg.DescribeACLsResponseResourceACL](1, f.toEntry(describeACLsRequest(new(otherPrincipal))))
		}},
		{name: "DescribeACLs/all", plan: func(f *fixture) operation {
			return kafkaOp[kmsg.DescribeACLsResponseResourceACL](f.size+1, f.toEntry(describeACLsRequest(nil)))
		}},
		{name: "DeleteACLs", plan: func(f *fixture) operation {
			filters := convert(aclTopics(f.size), func(topic string) kmsg.DeleteACLsRequestFilter {
				return kmsg.DeleteACLsRequestFilter{
					ResourceType: kmsg.ACLResourceTypeTopic, ResourceName: &topic, Principal: new(aclPrincipal),
					ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral, Host: new("*"),
					Operation: kmsg.ACLOperationRead, PermissionType: kmsg.ACLPermissionTypeAllow,
				}
			})
			request := &kmsg.DeleteACLsRequest{Filters: filters}
			return kafkaOp[kmsg.DeleteACLsResponseResultMatchingACL](f.size, f.toEntry(request)).
				withCleanup(f.restoreACLs)
		}},
		{name: "CreateACLs/one", isFlat: true, plan: func(f *fixture) operation {
			const principal = "User:new"
			return f.createACLsOp(principal, aclTopics(1)).withCleanup(f.deleteACLsOf(new(principal)))
		}},
		{name: "rpc.ChangeRules", isFlat: true, peer: onKafka("CreateACLs/one"), plan: func(f *fixture) operation {
			rules := []*multiraftv1.AccessRule{client.Allow(aclUser, "write", "topic:orders")}
			return inspectedRPCOp(f.rpc().ChangeRules, &multiraftv1.ChangeRulesRequest{Add: rules},
				func(r *multiraftv1.ChangeRulesResponse) error { return checkCount("new ACLs", int(r.GetAdded()), 1) }).
				withCleanup(rpcOp(f.rpc().ChangeRules, &multiraftv1.ChangeRulesRequest{Remove: rules}).do)
		}},
		{name: "rpc.ListRules", peer: onKafka("DescribeACLs/all"), plan: func(f *fixture) operation {
			return listRPCOp(f.rpc().ListRules, &multiraftv1.ListRulesRequest{},
				(*multiraftv1.ListRulesResponse).GetRules, f.size+1)
		}},
		{name: "rpc.ExplainAccess", isFlat: true, peer: onKafka("DescribeACLs/filtered"), plan: explainAccess},
		{name: "rpc.DeleteUser/with-acls", peer: onKafka("DeleteACLs"), plan: func(f *fixture) operation {
			return inspectedRPCOp(f.rpc().DeleteUser, &multiraftv1.DeleteUserRequest{Name: aclUser},
				func(r *multiraftv1.DeleteUserResponse) error { return checkCount("ACLs", int(r.GetRules()), f.size) }).
				withSetup(rpcOp(f.rpc().CreateUser, &multiraftv1.CreateUserRequest{Name: aclUser}).do).
				withCleanup(f.restoreACLs)
		}},
		{name: "mrctl.acl-list", peer: onKafka("DescribeACLs/all"), plan: func(f *fixture) operation {
			return f.mrctlOp(wantText{"acl-", f.size}, "acl", "list")
		}},
		{name: "http.console-acls", peer: onKafka("DescribeACLs/all"), plan: func(f *fixture) operation {
			return f.getOp(wantText{"acl-", 1}, "/acls")
		}},
	},
}

// acceptACLs makes multiraftd store ACLs without enforcing them. Release 0.6.0 does so by default.
func (s *system) acceptACLs(ctx context.Context) error {
	needsCommand, err := s.mrctlOffers(ctx, "prepare", "cluster", "authorization")
	if err != nil || !needsCommand {
		return err
	}
	return s.Nodes.PrepareACLs(ctx)
}

func explainAccess(f *fixture) operation {
	request := &multiraftv1.ExplainAccessRequest{
		Principal: aclPrincipal, Operation: "read", Kind: "topic", Name: aclTopics(f.size)[f.size-1],
	}
	return inspectedRPCOp(f.rpc().ExplainAccess, request, func(r *multiraftv1.ExplainAccessResponse) error {
		return require(r.GetRule().GetName() == request.GetName(), "the ACL for "+request.GetName(), r)
	})
}

func aclTopics(count int) []string { return numberedNames("acl", count) }

// createACLsOp allows a principal to read the topics.
func (s *system) createACLsOp(principal string, topics []string) operation {
	return s.allowOp(principal, kmsg.ACLOperationRead, topics)
}

func (s *system) allowOp(principal string, allowed kmsg.ACLOperation, topics []string) operation {
	creations := convert(topics, func(topic string) kmsg.CreateACLsRequestCreation {
		return kmsg.CreateACLsRequestCreation{
			ResourceType: kmsg.ACLResourceTypeTopic, ResourceName: topic, Principal: principal, Host: "*",
			ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral, Operation: allowed,
			PermissionType: kmsg.ACLPermissionTypeAllow,
		}
	})
	return kafkaOp[kmsg.CreateACLsResponseResult](len(topics), s.toEntry(&kmsg.CreateACLsRequest{Creations: creations}))
}

func (f *fixture) restoreACLs(ctx context.Context) error {
	return f.createACLsOp(aclPrincipal, aclTopics(f.size)).withCleanup(f.awaitACLs).do(ctx)
}

// awaitACLs is needed because a Kafka broker applies a change after the response.
func (f *fixture) awaitACLs(ctx context.Context) error {
	request := describeACLsRequest(new(aclPrincipal))
	return eventually(kafkaOp[kmsg.DescribeACLsResponseResourceACL](f.size, f.toEntry(request)).do)(ctx)
}

// describeACLsRequest matches the ACLs of a principal, or all ACLs if it is nil.
func describeACLsRequest(principal *string) *kmsg.DescribeACLsRequest {
	return &kmsg.DescribeACLsRequest{
		ResourceType: kmsg.ACLResourceTypeAny, ResourcePatternType: kmsg.ACLResourcePatternTypeAny,
		Operation: kmsg.ACLOperationAny, PermissionType: kmsg.ACLPermissionTypeAny, Principal: principal,
	}
}

// deleteACLsOf returns a step that deletes the ACLs of a principal, or all ACLs if it is nil, and
// waits until the entry node has applied that.
func (s *system) deleteACLsOf(principal *string) step {
	request := &kmsg.DeleteACLsRequest{Filters: []kmsg.DeleteACLsRequestFilter{{
		ResourceType: kmsg.ACLResourceTypeAny, ResourcePatternType: kmsg.ACLResourcePatternTypeAny,
		Operation: kmsg.ACLOperationAny, PermissionType: kmsg.ACLPermissionTypeAny, Principal: principal,
	}}}
	areGone := inspectedKafkaOp(0, s.toEntry(describeACLsRequest(principal)),
		every("no ACL", func(kmsg.DescribeACLsResponseResourceACL) bool { return false }))
	return sequence(kafkaOp[kmsg.DeleteACLsResponseResult](1, s.toEntry(request)).do, eventually(areGone.do))
}

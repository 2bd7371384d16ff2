package rpcs

import (
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/acl"
)

// Permission is one check that a request must pass.
type Permission struct {
	// ACLs lists the ACLs that pass the check, in the notation of docs/permissions.md. The caller
	// needs all of them.
	ACLs []string
	// Condition describes the requests that need the permission. It is empty if all requests do.
	Condition string

	check func(a *Authorizer, req any) error
}

// anyCaller is the Permission of an RPC that filters its response instead of denying the request.
var anyCaller = Permission{check: func(*Authorizer, any) error { return nil }}

// describeAll is the Permission of an RPC whose response can name any topic or consumer group.
var describeAll = Permission{
	ACLs:  []string{"describe cluster", "describe topic:*", "describe group:*"},
	check: func(a *Authorizer, _ any) error { return a.AuthorizeDescribeAll() },
}

// newPermission returns a Permission for requests of type R. resource is the placeholder that
// docs/permissions.md uses.
func newPermission[R any](op acl.Operation, resource string, check func(*Authorizer, R) error) Permission {
	return Permission{
		ACLs:  []string{op.String() + " " + resource},
		check: func(a *Authorizer, req any) error { return check(a, req.(R)) },
	}
}

// onlyIf requires p only of the requests for which applies returns true.
func onlyIf[R any](condition string, applies func(R) bool, p Permission) Permission {
	return Permission{ACLs: p.ACLs, Condition: condition, check: func(a *Authorizer, req any) error {
		if !applies(req.(R)) {
			return nil
		}
		return p.check(a, req)
	}}
}

// within checks p against a message inside the request.
func within[R, Part any](part func(R) Part, p Permission) Permission {
	check := p.check
	p.check = func(a *Authorizer, req any) error { return check(a, part(req.(R))) }
	return p
}

// checkedByBroker documents a permission on a resource that is not known when the call starts, such
// as the topic of each item in a stream. The broker checks it.
func checkedByBroker(p Permission) Permission {
	p.check = anyCaller.check
	return p
}

func onCluster(op acl.Operation) Permission {
	return newPermission(op, "cluster", func(a *Authorizer, _ any) error { return a.authorizeClusterOp(op) })
}

// topicRequest is a request that identifies a topic by name or ID.
type topicRequest interface {
	GetName() string
	GetTopicId() uint64
}

// onTopic requires op on the topic that a topicRequest identifies.
func onTopic(op acl.Operation) Permission {
	return newPermission(op, "topic:orders", func(a *Authorizer, r topicRequest) error {
		if id := r.GetTopicId(); id != 0 {
			return a.topics.AuthorizeTopic(a.ctx, op, id)
		}
		return a.gate.May(a.ctx, op, acl.Resource{Kind: acl.Topic, Name: r.GetName()})
	})
}

func onTopicID(op acl.Operation) Permission {
	return newPermission(op, "topic:orders", func(a *Authorizer, r interface{ GetTopicId() uint64 }) error {
		return a.topics.AuthorizeTopic(a.ctx, op, r.GetTopicId())
	})
}

func onTopicName(op acl.Operation) Permission {
	return newPermission(op, "topic:orders", func(a *Authorizer, r interface{ GetTopic() string }) error {
		return a.gate.May(a.ctx, op, acl.Resource{Kind: acl.Topic, Name: r.GetTopic()})
	})
}

func onEachTopicName(op acl.Operation) Permission {
	return newPermission(op, "topic:orders", func(a *Authorizer, r interface{ GetTopics() []string }) error {
		for _, name := range r.GetTopics() {
			if err := a.gate.May(a.ctx, op, acl.Resource{Kind: acl.Topic, Name: name}); err != nil {
				return err
			}
		}
		return nil
	})
}

// offsetsRequest is a request that stores committed offsets.
type offsetsRequest interface {
	GetOffsets() []*multiraftv1.OffsetToCommit
}

func onEachCommittedTopic(op acl.Operation) Permission {
	return newPermission(op, "topic:orders", func(a *Authorizer, r offsetsRequest) error {
		for _, o := range r.GetOffsets() {
			if err := a.topics.AuthorizeTopic(a.ctx, op, o.GetTopicId()); err != nil {
				return err
			}
		}
		return nil
	})
}

// onAnyTopic requires op on at least one topic.
func onAnyTopic(op acl.Operation) Permission {
	return newPermission(op, "topic:any", func(a *Authorizer, _ any) error {
		return a.gate.MaySome(a.ctx, op, acl.Topic)
	})
}

// toCreateTopic requires the create permission on either the named topic or the cluster.
func toCreateTopic[R any](name func(R) string) Permission {
	return newPermission(acl.Create, "topic:new", func(a *Authorizer, r R) error {
		return a.gate.May(a.ctx, acl.Create, acl.Resource{Kind: acl.Topic, Name: name(r)}, acl.ClusterResource)
	})
}

// onNewTopic is like onTopic, but for a topic that the request creates.
func onNewTopic(op acl.Operation) Permission {
	return newPermission(op, "topic:new", func(a *Authorizer, r interface{ GetName() string }) error {
		return a.gate.May(a.ctx, op, acl.Resource{Kind: acl.Topic, Name: r.GetName()})
	})
}

func onConsumerGroup(op acl.Operation) Permission {
	return newPermission(op, "group:g", func(a *Authorizer, r interface{ GetGroup() string }) error {
		return a.gate.May(a.ctx, op, acl.Resource{Kind: acl.Group, Name: r.GetGroup()})
	})
}

// transactionalRequest is a request or an append item that can name a transactional ID.
type transactionalRequest interface{ GetTransactionalId() string }

func onTransactionalID(op acl.Operation) Permission {
	return newPermission(op, "transactional-id:tx", func(a *Authorizer, r transactionalRequest) error {
		return a.gate.May(a.ctx, op, acl.Resource{Kind: acl.TransactionalID, Name: r.GetTransactionalId()})
	})
}

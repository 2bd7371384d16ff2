package handler

import (
	"context"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/broker"
)

// Authorizer checks requests against the ACLs, and hides the topics and consumer groups that the
// caller may not describe. The context of each call identifies the caller.
type Authorizer struct {
	Access         *access.Authorizer
	broker         *broker.Local
	metadataLookup *MetadataLookup
	requiredOpsFor func(kmsg.Request) RequiredOps // returns the operations that each request type requires
}

// NewAuthorizer returns an Authorizer that requires the operations that requiredOpsFor returns for
// a request.
func NewAuthorizer(
	gate *access.Authorizer, b *broker.Local, lookup *MetadataLookup, requiredOpsFor func(kmsg.Request) RequiredOps,
) *Authorizer {
	return &Authorizer{Access: gate, broker: b, metadataLookup: lookup, requiredOpsFor: requiredOpsFor}
}

// RequiredOps holds the ACL operations that a request type requires. The caller needs them on
// each topic, consumer group and transactional ID in the request.
//
// The Cluster field, if set, is an operation on the cluster. A caller who may perform it needs no
// permission on the topics and consumer groups.
type RequiredOps struct{ Topic, Group, Cluster, TransactionalID acl.Operation }

// ForResourceKind returns the required operation on a kind of resource, or 0 if there is none.
func (n RequiredOps) ForResourceKind(kind acl.Kind) acl.Operation {
	return map[acl.Kind]acl.Operation{
		acl.Topic:           n.Topic,
		acl.Group:           n.Group,
		acl.Cluster:         n.Cluster,
		acl.TransactionalID: n.TransactionalID,
	}[kind]
}

// checkPermission returns an error unless the caller has the permission that req requires on the
// named resource. The result does not reveal whether the resource exists.
func (a *Authorizer) checkPermission(ctx context.Context, req kmsg.Request, kind acl.Kind, name string) error {
	if !a.Access.Checks() {
		return nil
	}
	return a.Access.May(ctx, a.requiredOpsFor(req).ForResourceKind(kind), acl.Resource{Kind: kind, Name: name})
}

// AuthorizeTopic returns an error unless the caller may send req for the topic.
func (a *Authorizer) AuthorizeTopic(ctx context.Context, req kmsg.Request, name string) error {
	return a.checkPermission(ctx, req, acl.Topic, name)
}

// AuthorizeGroup returns an error unless the caller may send req for the consumer group.
func (a *Authorizer) AuthorizeGroup(ctx context.Context, req kmsg.Request, name string) error {
	return a.checkPermission(ctx, req, acl.Group, name)
}

// AuthorizeTransactionalID returns an error unless the caller may send req for the transactional
// ID.
func (a *Authorizer) AuthorizeTransactionalID(ctx context.Context, req kmsg.Request, id string) error {
	return a.checkPermission(ctx, req, acl.TransactionalID, id)
}

// AuthorizeCluster returns an error unless the caller may send req for the cluster.
func (a *Authorizer) AuthorizeCluster(ctx context.Context, req kmsg.Request) error {
	return a.checkPermission(ctx, req, acl.Cluster, acl.ClusterName)
}

// HasClusterPermission reports whether the caller has the cluster-wide permission that authorizes
// req for all topics and consumer groups. It writes no denial to the audit log if the permission is
// missing.
func (a *Authorizer) HasClusterPermission(ctx context.Context, req kmsg.Request) bool {
	return a.Access.HasPermission(ctx, a.requiredOpsFor(req).Cluster, acl.ClusterResource)
}

// DescribableTopics returns all topics that the caller may describe.
func (a *Authorizer) DescribableTopics(ctx context.Context) (visible []*metav1.Topic) {
	isOpen := !a.Access.On()
	for t := range a.broker.Table().Meta.TopicsByName() {
		if isOpen || a.CanDescribeTopic(ctx, t.GetName()) {
			visible = append(visible, t)
		}
	}
	return visible
}

// CanDescribeTopic reports whether the caller may know that the topic exists. Responses omit the
// topics and consumer groups that the caller may not describe.
func (a *Authorizer) CanDescribeTopic(ctx context.Context, name string) bool {
	return a.Access.Sees(ctx, acl.Resource{Kind: acl.Topic, Name: name})
}

// CanDescribeGroup reports whether the caller may know that the consumer group exists.
func (a *Authorizer) CanDescribeGroup(ctx context.Context, name string) bool {
	return a.Access.Sees(ctx, acl.Resource{Kind: acl.Group, Name: name})
}

// AuthorizedOperations returns the operations that the caller may perform on a resource, as Kafka's
// bit field: bit n is set if operation n is allowed.
func (a *Authorizer) AuthorizedOperations(ctx context.Context, on acl.Resource) (bits int32) {
	for _, op := range on.Kind.Operations() {
		if op != acl.All && a.Access.Allows(ctx, op, on) {
			bits |= 1 << op
		}
	}
	return bits
}

// FindTopic looks up a topic by name, or by ID if name is nil, and checks that the caller may send
// req for it. In a lookup by ID, a topic that the caller may not describe is reported as unknown.
func (a *Authorizer) FindTopic(
	ctx context.Context, req kmsg.Request, name *string, id [16]byte,
) (*metav1.Topic, error) {
	if name != nil {
		if err := a.AuthorizeTopic(ctx, req, *name); err != nil {
			return nil, err
		}
		return a.broker.Topic(*name)
	}

	t, ok := a.broker.Table().Meta.Topic(a.metadataLookup.TopicIDFromUUID(id))
	if ok && a.CanDescribeTopic(ctx, t.GetName()) {
		return t, a.AuthorizeTopic(ctx, req, t.GetName())
	}
	return nil, NewError(kerr.UnknownTopicID.Code, "no topic has this ID")
}

// CheckCanWriteAnyTopic returns an error unless the caller may write to at least one topic or has
// IdempotentWrite on the cluster.
func (a *Authorizer) CheckCanWriteAnyTopic(ctx context.Context, req *kmsg.InitProducerIDRequest) error {
	if a.HasClusterPermission(ctx, req) {
		return nil
	}
	return a.Access.MaySome(ctx, a.requiredOpsFor(req).Topic, acl.Topic)
}

// AuthorizeCreateTopic returns an error unless the caller may create the topic, either with
// CreateTopics or by auto-creation.
func (a *Authorizer) AuthorizeCreateTopic(ctx context.Context, name string) error {
	return a.Access.May(ctx, acl.Create, acl.Resource{Kind: acl.Topic, Name: name}, acl.ClusterResource)
}

// AuthorizeConfigRequest authorizes a config request on the resource that ConfigResource returns.
func (a *Authorizer) AuthorizeConfigRequest(
	ctx context.Context, req kmsg.Request, kind kmsg.ConfigResourceType, name string,
) error {
	if !a.Access.Checks() {
		return nil
	}

	// A config request requires the same operation on every kind of resource.
	return a.Access.May(ctx, a.requiredOpsFor(req).Cluster, ConfigResource(kind, name))
}

// ConfigResource returns the ACL resource that protects configs: their topic, their group, or else
// the cluster.
func ConfigResource(kind kmsg.ConfigResourceType, name string) acl.Resource {
	switch kind {
	case kmsg.ConfigResourceTypeTopic:
		return acl.Resource{Kind: acl.Topic, Name: name}
	case kmsg.ConfigResourceTypeGroupConfig:
		return acl.Resource{Kind: acl.Group, Name: name}
	}
	return acl.ClusterResource
}

package kafka

import (
	"context"
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/raftcore/coordinator"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/broker"
)

// authorizer checks requests against the ACLs, and hides the topics and consumer groups that the
// caller may not describe. The context of each call identifies the caller.
type authorizer struct {
	accessGate     *access.Gate
	broker         *broker.Direct
	metadataLookup *metadataLookup
	supportedAPIs  apiTable // lists the operations that each request type requires
}

// requiredACLOps holds the ACL operations that a request type requires. The caller needs them on
// each topic, consumer group and transactional ID in the request.
//
// The cluster field, if set, is an operation on the cluster. A caller who may perform it needs no
// permission on the topics and consumer groups.
type requiredACLOps struct{ topic, group, cluster, transactionalID acl.Operation }

// noACLRequired marks the requests that any client may send, such as ApiVersions and the SASL
// requests.
var noACLRequired requiredACLOps

func (n requiredACLOps) forResourceKind(kind acl.Kind) acl.Operation {
	return map[acl.Kind]acl.Operation{
		acl.Topic:           n.topic,
		acl.Group:           n.group,
		acl.Cluster:         n.cluster,
		acl.TransactionalID: n.transactionalID,
	}[kind]
}

func (a *authorizer) requiredOpsFor(req kmsg.Request) requiredACLOps {
	o, _ := a.supportedAPIs.find(req.Key())
	return o.requiredACLs
}

// checkPermission returns an error unless the caller has the permission that req requires on the
// named resource. The result does not reveal whether the resource exists.
func (a *authorizer) checkPermission(ctx context.Context, req kmsg.Request, kind acl.Kind, name string) error {
	if !a.accessGate.On() {
		return nil
	}
	return a.accessGate.May(ctx, a.requiredOpsFor(req).forResourceKind(kind), acl.Resource{Kind: kind, Name: name})
}

func (a *authorizer) authorizeTopic(ctx context.Context, req kmsg.Request, name string) error {
	return a.checkPermission(ctx, req, acl.Topic, name)
}

func (a *authorizer) authorizeGroup(ctx context.Context, req kmsg.Request, name string) error {
	return a.checkPermission(ctx, req, acl.Group, name)
}

func (a *authorizer) authorizeTransactionalID(ctx context.Context, req kmsg.Request, id string) error {
	return a.checkPermission(ctx, req, acl.TransactionalID, id)
}

func (a *authorizer) authorizeCluster(ctx context.Context, req kmsg.Request) error {
	return a.checkPermission(ctx, req, acl.Cluster, acl.ClusterName)
}

// hasClusterPermission reports whether the caller has the cluster-wide permission that authorizes
// req for all topics and consumer groups. It writes no denial to the audit log if the permission is
// missing.
func (a *authorizer) hasClusterPermission(ctx context.Context, req kmsg.Request) bool {
	return a.accessGate.Allows(ctx, a.requiredOpsFor(req).cluster, acl.ClusterResource)
}

// describableTopics returns all topics that the caller may describe.
func (a *authorizer) describableTopics(ctx context.Context) (visible []*metav1.Topic) {
	all := a.broker.Table().Meta.TopicsByName()
	if !a.accessGate.On() {
		return all
	}

	for _, t := range all {
		if a.canDescribeTopic(ctx, t.GetName()) {
			visible = append(visible, t)
		}
	}
	return visible
}

// canDescribeTopic reports whether the caller may know that the topic exists. Responses omit the
// topics and consumer groups that the caller may not describe.
func (a *authorizer) canDescribeTopic(ctx context.Context, name string) bool {
	return a.accessGate.Sees(ctx, acl.Resource{Kind: acl.Topic, Name: name})
}

func (a *authorizer) canDescribeGroup(ctx context.Context, name string) bool {
	return a.accessGate.Sees(ctx, acl.Resource{Kind: acl.Group, Name: name})
}

// authorizationErrorCodes maps a resource kind to two Kafka errors. The first means that the ACLs
// deny the request. The second is retriable: the node's ACLs may be stale, or the client must
// authenticate again.
var authorizationErrorCodes = map[acl.Kind][2]*kerr.Error{
	acl.Topic:   {kerr.TopicAuthorizationFailed, kerr.LeaderNotAvailable},
	acl.Group:   {kerr.GroupAuthorizationFailed, kerr.CoordinatorNotAvailable},
	acl.Cluster: {kerr.ClusterAuthorizationFailed, kerr.NotController},

	acl.TransactionalID: {kerr.TransactionalIDAuthorizationFailed, kerr.NotEnoughReplicas},
}

// authorizationErrorCode returns the Kafka error code of an authorization error, or false for any
// other error.
func authorizationErrorCode(err error) (int16, bool) {
	var d *access.DeniedError
	if !errors.As(err, &d) {
		return 0, false
	}
	if access.IsDeniedByACL(err) {
		return authorizationErrorCodes[d.Resource.Kind][0].Code, true
	}
	return authorizationErrorCodes[d.Resource.Kind][1].Code, true
}

// authorizedOperations returns the operations that the caller may perform on a resource, as Kafka's
// bit field: bit n is set if operation n is allowed.
func (a *authorizer) authorizedOperations(ctx context.Context, on acl.Resource) (bits int32) {
	for _, op := range on.Kind.Operations() {
		if op != acl.All && a.accessGate.Allows(ctx, op, on) {
			bits |= 1 << op
		}
	}
	return bits
}

// findTopic looks up a topic by name, or by ID if name is nil, and checks that the caller may send
// req for it. In a lookup by ID, a topic that the caller may not describe is reported as unknown.
func (a *authorizer) findTopic(
	ctx context.Context, req kmsg.Request, name *string, id [16]byte,
) (*metav1.Topic, error) {
	if name != nil {
		if err := a.authorizeTopic(ctx, req, *name); err != nil {
			return nil, err
		}
		return a.broker.Topic(*name)
	}

	t, ok := a.broker.Table().Meta.Topic(a.metadataLookup.topicIDFromUUID(id))
	if ok && a.canDescribeTopic(ctx, t.GetName()) {
		return t, a.authorizeTopic(ctx, req, t.GetName())
	}
	return nil, &errorWithKafkaCode{kerr.UnknownTopicID.Code, "no topic has this ID"}
}

// checkCanWriteAnyTopic returns an error unless the caller may write to at least one topic or has
// IdempotentWrite on the cluster.
func (a *authorizer) checkCanWriteAnyTopic(ctx context.Context, req *kmsg.InitProducerIDRequest) error {
	if a.hasClusterPermission(ctx, req) {
		return nil
	}
	return a.accessGate.MaySome(ctx, a.requiredOpsFor(req).topic, acl.Topic)
}

// authorizeCreateTopic returns an error unless the caller may create the topic, either with
// CreateTopics or by auto-creation.
func (a *authorizer) authorizeCreateTopic(ctx context.Context, name string) error {
	return a.accessGate.May(ctx, acl.Create, acl.Resource{Kind: acl.Topic, Name: name}, acl.ClusterResource)
}

// authorizeConfigRequest authorizes a config request: on the topic for topic configs, and on the
// cluster for all others.
func (a *authorizer) authorizeConfigRequest(
	ctx context.Context, req kmsg.Request, kind kmsg.ConfigResourceType, name string,
) error {
	if kind == kmsg.ConfigResourceTypeTopic {
		return a.authorizeTopic(ctx, req, name)
	}
	return a.authorizeCluster(ctx, req)
}

// authorizeConsumerHeartbeat authorizes a ConsumerGroupHeartbeat request. The caller needs the Read
// permission on the consumer group and the Describe permission on every subscribed topic.
func (a *authorizer) authorizeConsumerHeartbeat(ctx context.Context, req *kmsg.ConsumerGroupHeartbeatRequest) error {
	err := a.authorizeGroup(ctx, req, req.Group)
	for _, t := range req.SubscribedTopicNames {
		if err == nil {
			err = a.authorizeTopic(ctx, req, t)
		}
	}
	return err
}

// errGroupReadsUnauthorizedTopics is returned if the caller asks to describe a consumer group but
// may not describe one of its topics. As in Kafka, the whole description is refused instead of
// omitting that topic.
var errGroupReadsUnauthorizedTopics = errors.New(
	"cannot describe the consumer group: it reads topics that you are not authorized to describe")

// groupUsesUnauthorizedTopic reports whether a KIP-848 consumer group uses a topic that the caller
// may not describe. It checks the subscriptions and assignments of all members.
func (a *authorizer) groupUsesUnauthorizedTopic(ctx context.Context, d coordinator.GroupDescription) bool {
	return a.accessGate.On() && slices.ContainsFunc(d.ServerAssignedMembers, func(m *coordinatorv1.Consumer) bool {
		names := slices.Clone(m.GetTopics())
		for _, of := range slices.Concat(m.GetReads(), m.GetTarget()) {
			if t, ok := a.broker.Table().Meta.Topic(of.GetTopicId()); ok {
				names = append(names, t.GetName())
			}
		}
		return a.anyTopicUnauthorized(ctx, names)
	})
}

// memberUsesUnauthorizedTopic reports whether a member of a classic consumer group uses a topic
// that the caller may not describe. It checks the member's subscription and assignment, and returns
// true if it cannot decode them.
func (a *authorizer) memberUsesUnauthorizedTopic(ctx context.Context, protocol string, m *coordinatorv1.Member) bool {
	if !a.accessGate.On() || protocol != groupTypeConsumer {
		return false
	}

	var names []string
	for _, p := range m.GetProtocols() {
		var subscription kmsg.ConsumerMemberMetadata
		if subscription.ReadFrom(p.GetMetadata()) != nil {
			return true
		}
		names = append(names, subscription.Topics...)
	}

	if len(m.GetAssignment()) > 0 {
		var assignment kmsg.ConsumerMemberAssignment
		if assignment.ReadFrom(m.GetAssignment()) != nil {
			return true
		}
		for _, t := range assignment.Topics {
			names = append(names, t.Topic)
		}
	}

	return a.anyTopicUnauthorized(ctx, names)
}

func (a *authorizer) anyTopicUnauthorized(ctx context.Context, topics []string) bool {
	return slices.ContainsFunc(topics, func(name string) bool { return !a.canDescribeTopic(ctx, name) })
}

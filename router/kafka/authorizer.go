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
	gate    *access.Gate
	broker  *broker.Direct
	catalog *catalog
	apis    apiTable // lists the operations that each request type requires
}

// requiredOps holds the ACL operations that a request requires on each topic and consumer group
// that it names, as in Kafka. If cluster is also set, that operation on the cluster is sufficient
// instead.
type requiredOps struct{ topic, group, cluster acl.Operation }

// noACLRequired marks the requests that any client may send, such as ApiVersions and the SASL
// requests.
var noACLRequired requiredOps

func (n requiredOps) forKind(kind acl.Kind) acl.Operation {
	return map[acl.Kind]acl.Operation{acl.Topic: n.topic, acl.Group: n.group, acl.Cluster: n.cluster}[kind]
}

func (a *authorizer) requiredOpsFor(req kmsg.Request) requiredOps {
	o, _ := a.apis.find(req.Key())
	return o.requiredACLs
}

// check returns an error unless the caller has the permission that req requires on the named
// resource. The result does not reveal whether the resource exists.
func (a *authorizer) check(ctx context.Context, req kmsg.Request, kind acl.Kind, name string) error {
	if !a.gate.On() {
		return nil
	}
	return a.gate.May(ctx, a.requiredOpsFor(req).forKind(kind), acl.Resource{Kind: kind, Name: name})
}

func (a *authorizer) checkTopic(ctx context.Context, req kmsg.Request, name string) error {
	return a.check(ctx, req, acl.Topic, name)
}

func (a *authorizer) checkGroup(ctx context.Context, req kmsg.Request, name string) error {
	return a.check(ctx, req, acl.Group, name)
}

func (a *authorizer) checkCluster(ctx context.Context, req kmsg.Request) error {
	return a.check(ctx, req, acl.Cluster, acl.ClusterName)
}

// authorizedLeaderPartition authorizes req on the topic and returns the partition, if this node
// leads it.
func (a *authorizer) authorizedLeaderPartition(ctx context.Context, req kmsg.Request, topic string, partition int32) (*broker.Led, error) {
	if err := a.checkTopic(ctx, req, topic); err != nil {
		return nil, err
	}
	return a.broker.Led(topic, partition)
}

// hasClusterPermission reports whether the caller has the cluster permission for req, which covers
// all topics and consumer groups. A missing permission is not written to the audit log.
func (a *authorizer) hasClusterPermission(ctx context.Context, req kmsg.Request) bool {
	return a.gate.Allows(ctx, a.requiredOpsFor(req).cluster, acl.ClusterResource)
}

// visibleTopics returns all topics that the caller may describe.
func (a *authorizer) visibleTopics(ctx context.Context) (visible []*metav1.Topic) {
	all := a.broker.Table().Meta.TopicsByName()
	if !a.gate.On() {
		return all
	}
	for _, t := range all {
		if a.canSeeTopic(ctx, t.GetName()) {
			visible = append(visible, t)
		}
	}
	return visible
}

// canSeeTopic reports whether the caller may know that the topic exists. Responses omit the topics
// and groups that the caller cannot see.
func (a *authorizer) canSeeTopic(ctx context.Context, name string) bool {
	return a.gate.Sees(ctx, acl.Resource{Kind: acl.Topic, Name: name})
}

func (a *authorizer) canSeeGroup(ctx context.Context, name string) bool {
	return a.gate.Sees(ctx, acl.Resource{Kind: acl.Group, Name: name})
}

// denialCodes maps a resource kind to two error codes. The first is for a denial by the ACLs. The
// second is retriable, and is used while the node's ACLs may be stale or the client must
// authenticate again.
var denialCodes = map[acl.Kind][2]*kerr.Error{
	acl.Topic:   {kerr.TopicAuthorizationFailed, kerr.LeaderNotAvailable},
	acl.Group:   {kerr.GroupAuthorizationFailed, kerr.CoordinatorNotAvailable},
	acl.Cluster: {kerr.ClusterAuthorizationFailed, kerr.NotController},
}

// denialCode returns the Kafka error code of an authorization error, or false for any other error.
func denialCode(err error) (int16, bool) {
	var d *access.DeniedError
	if !errors.As(err, &d) {
		return 0, false
	}
	if access.IsDeniedByACL(err) {
		return denialCodes[d.Resource.Kind][0].Code, true
	}
	return denialCodes[d.Resource.Kind][1].Code, true
}

// authorizedOperations returns the operations that the caller may perform on a resource, as Kafka's
// bit field: bit n is set if operation n is allowed.
func (a *authorizer) authorizedOperations(ctx context.Context, on acl.Resource) (bits int32) {
	for _, op := range on.Kind.Operations() {
		if op != acl.All && a.gate.Allows(ctx, op, on) {
			bits |= 1 << op
		}
	}
	return bits
}

// findTopic authorizes req on a topic and returns the topic. It looks up the topic by name, or by
// ID if name is nil. The ID of a topic that the caller cannot see yields the same error as an
// unknown ID.
func (a *authorizer) findTopic(ctx context.Context, req kmsg.Request, name *string, id [16]byte) (*metav1.Topic, error) {
	if name != nil {
		if err := a.checkTopic(ctx, req, *name); err != nil {
			return nil, err
		}
		return a.broker.Topic(*name)
	}
	if t, ok := a.broker.Table().Meta.Topic(a.catalog.topicIDFromUUID(id)); ok && a.canSeeTopic(ctx, t.GetName()) {
		return t, a.checkTopic(ctx, req, t.GetName())
	}
	return nil, &codedError{kerr.UnknownTopicID.Code, "no topic has this ID"}
}

// checkWriteAnyTopic returns an error unless the caller may write to at least one topic or has
// IdempotentWrite on the cluster.
func (a *authorizer) checkWriteAnyTopic(ctx context.Context, req *kmsg.InitProducerIDRequest) error {
	if a.hasClusterPermission(ctx, req) {
		return nil
	}
	return a.gate.MaySome(ctx, a.requiredOpsFor(req).topic, acl.Topic)
}

// checkCreateTopic returns an error unless the caller may create the topic, either with
// CreateTopics or by auto-creation.
func (a *authorizer) checkCreateTopic(ctx context.Context, name string) error {
	return a.gate.May(ctx, acl.Create, acl.Resource{Kind: acl.Topic, Name: name}, acl.ClusterResource)
}

// checkConfig authorizes a config request: on the topic for topic configs, and on the cluster for
// all others.
func (a *authorizer) checkConfig(ctx context.Context, req kmsg.Request, kind kmsg.ConfigResourceType, name string) error {
	if kind == kmsg.ConfigResourceTypeTopic {
		return a.checkTopic(ctx, req, name)
	}
	return a.checkCluster(ctx, req)
}

// checkHeartbeat returns an error unless the caller may be a member of the group and may describe
// all topics that it subscribes to.
func (a *authorizer) checkHeartbeat(ctx context.Context, req *kmsg.ConsumerGroupHeartbeatRequest) error {
	err := a.checkGroup(ctx, req, req.Group)
	for _, t := range req.SubscribedTopicNames {
		if err == nil {
			err = a.checkTopic(ctx, req, t)
		}
	}
	return err
}

// errHiddenTopics is returned when the caller describes a consumer group that reads a topic which
// the caller may not describe. As in Kafka, a group is described completely or not at all.
var errHiddenTopics = errors.New("cannot describe the consumer group: it reads topics that you are not authorized to describe")

// groupUsesHiddenTopic reports whether a member of a consumer-protocol (KIP-848) group subscribes
// to, or is assigned, a topic that the caller cannot see.
func (a *authorizer) groupUsesHiddenTopic(ctx context.Context, d coordinator.Description) bool {
	return a.gate.On() && slices.ContainsFunc(d.Consumers, func(m *coordinatorv1.Consumer) bool {
		names := slices.Clone(m.GetTopics())
		for _, of := range slices.Concat(m.GetReads(), m.GetTarget()) {
			if t, ok := a.broker.Table().Meta.Topic(of.GetTopicId()); ok {
				names = append(names, t.GetName())
			}
		}
		return a.anyTopicHidden(ctx, names)
	})
}

// memberUsesHiddenTopic reports whether the subscription or assignment of a classic group member
// names a topic that the caller cannot see. It also returns true if either cannot be decoded.
func (a *authorizer) memberUsesHiddenTopic(ctx context.Context, protocol string, m *coordinatorv1.Member) bool {
	if !a.gate.On() || protocol != groupTypeConsumer {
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
	return a.anyTopicHidden(ctx, names)
}

func (a *authorizer) anyTopicHidden(ctx context.Context, topics []string) bool {
	return slices.ContainsFunc(topics, func(name string) bool { return !a.canSeeTopic(ctx, name) })
}

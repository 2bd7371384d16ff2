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
	offers  offerTable // lists the operations that each request type requires
}

// need says which operation a request takes on each topic and group that it names, as in Kafka. Where it has one on the cluster beside
// them, either will do.
type need struct{ topic, group, cluster acl.Operation }

// open is for requests that everybody may make: what nodes there are, and who one is.
var open need

func (n need) on(kind acl.Kind) acl.Operation {
	return map[acl.Kind]acl.Operation{acl.Topic: n.topic, acl.Group: n.group, acl.Cluster: n.cluster}[kind]
}

func (a *authorizer) needOf(req kmsg.Request) need {
	o, _ := a.offers.find(req.Key())
	return o.need
}

// may says whether who asks may do what a request takes with something that this names. The answer does not depend on whether that is there.
func (a *authorizer) may(ctx context.Context, req kmsg.Request, kind acl.Kind, name string) error {
	if !a.gate.On() {
		return nil
	}
	return a.gate.May(ctx, a.needOf(req).on(kind), acl.Resource{Kind: kind, Name: name})
}

func (a *authorizer) mayTopic(ctx context.Context, req kmsg.Request, name string) error {
	return a.may(ctx, req, acl.Topic, name)
}

func (a *authorizer) mayGroup(ctx context.Context, req kmsg.Request, name string) error {
	return a.may(ctx, req, acl.Group, name)
}

func (a *authorizer) mayCluster(ctx context.Context, req kmsg.Request) error {
	return a.may(ctx, req, acl.Cluster, acl.ClusterName)
}

// led finds a partition that is led here, for who may do with its topic what a request takes.
func (a *authorizer) led(ctx context.Context, req kmsg.Request, topic string, partition int32) (*broker.Led, error) {
	if err := a.mayTopic(ctx, req, topic); err != nil {
		return nil, err
	}
	return a.broker.Led(topic, partition)
}

// mayAll says whether the right to the cluster, which includes that to all else, is there. Nobody is told that it is not.
func (a *authorizer) mayAll(ctx context.Context, req kmsg.Request) bool {
	return a.gate.Allows(ctx, a.needOf(req).cluster, acl.TheCluster)
}

// topicsSeen are all topics of which who asks may know.
func (a *authorizer) topicsSeen(ctx context.Context) (seen []*metav1.Topic) {
	all := a.broker.Table().Meta.TopicsByName()
	if !a.gate.On() {
		return all
	}
	for _, t := range all {
		if a.seesTopic(ctx, t.GetName()) {
			seen = append(seen, t)
		}
	}
	return seen
}

// seesTopic and seesGroup say whether who asks may know of something: else it is left out.
func (a *authorizer) seesTopic(ctx context.Context, name string) bool {
	return a.gate.Sees(ctx, acl.Resource{Kind: acl.Topic, Name: name})
}

func (a *authorizer) seesGroup(ctx context.Context, name string) bool {
	return a.gate.Sees(ctx, acl.Resource{Kind: acl.Group, Name: name})
}

// denials are the codes of what no rule allows, by what it is about. The second ones are for as long as the node does not know, or until the
// client has logged in again: after them all clients try again.
var denials = map[acl.Kind][2]*kerr.Error{
	acl.Topic:   {kerr.TopicAuthorizationFailed, kerr.LeaderNotAvailable},
	acl.Group:   {kerr.GroupAuthorizationFailed, kerr.CoordinatorNotAvailable},
	acl.Cluster: {kerr.ClusterAuthorizationFailed, kerr.NotController},
}

// denialOf is the code of a refusal by the rules; false for another error.
func denialOf(err error) (int16, bool) {
	var d *access.Denied
	if !errors.As(err, &d) {
		return 0, false
	}
	if access.Final(err) {
		return denials[d.On.Kind][0].Code, true
	}
	return denials[d.On.Kind][1].Code, true
}

// operations are what who asks may do with something, as clients are told that want to know: a bit for each, by its number.
func (a *authorizer) operations(ctx context.Context, on acl.Resource) (bits int32) {
	for _, op := range on.Kind.Operations() {
		if op != acl.All && a.gate.Allows(ctx, op, on) {
			bits |= 1 << op
		}
	}
	return bits
}

// lookUp finds a topic by its name, or without one by its id, for who may do with it what a request takes. By the id of one that it may not
// know it hears what it hears of one that there is not.
func (a *authorizer) lookUp(ctx context.Context, req kmsg.Request, name *string, id [16]byte) (*metav1.Topic, error) {
	if name != nil {
		if err := a.mayTopic(ctx, req, *name); err != nil {
			return nil, err
		}
		return a.broker.Topic(*name)
	}
	if t, ok := a.broker.Table().Meta.Topic(a.catalog.topicNumber(id)); ok && a.seesTopic(ctx, t.GetName()) {
		return t, a.mayTopic(ctx, req, t.GetName())
	}
	return nil, &problem{kerr.UnknownTopicID.Code, "no topic has this ID"}
}

// mayWrite says whether who asks may write to any topic.
func (a *authorizer) mayWrite(ctx context.Context, req *kmsg.InitProducerIDRequest) error {
	if a.mayAll(ctx, req) {
		return nil
	}
	return a.gate.MaySome(ctx, a.needOf(req).topic, acl.Topic)
}

// mayCreate says whether who asks may make a topic of a name, whatever request it comes with.
func (a *authorizer) mayCreate(ctx context.Context, name string) error {
	return a.gate.May(ctx, acl.Create, acl.Resource{Kind: acl.Topic, Name: name}, acl.TheCluster)
}

// mayConfigure is about the settings of a topic, or of the nodes.
func (a *authorizer) mayConfigure(ctx context.Context, req kmsg.Request, kind kmsg.ConfigResourceType, name string) error {
	if kind == kmsg.ConfigResourceTypeTopic {
		return a.mayTopic(ctx, req, name)
	}
	return a.mayCluster(ctx, req)
}

// mayBeat says whether who asks may be in the group, and know the topics that it wants to read.
func (a *authorizer) mayBeat(ctx context.Context, req *kmsg.ConsumerGroupHeartbeatRequest) error {
	err := a.mayGroup(ctx, req, req.Group)
	for _, t := range req.SubscribedTopicNames {
		if err == nil {
			err = a.mayTopic(ctx, req, t)
		}
	}
	return err
}

// errReadsHidden is for groups that are described as a whole or not at all, as in Kafka.
var errReadsHidden = errors.New("cannot describe the consumer group: it reads topics that you are not authorized to describe")

// readsHidden says whether a group to which the coordinator assigns reads, or wants to read, a topic that who asks may not know.
func (a *authorizer) readsHidden(ctx context.Context, d coordinator.Description) bool {
	return a.gate.On() && slices.ContainsFunc(d.Consumers, func(m *coordinatorv1.Consumer) bool {
		names := slices.Clone(m.GetTopics())
		for _, of := range slices.Concat(m.GetReads(), m.GetTarget()) {
			if t, ok := a.broker.Table().Meta.Topic(of.GetTopicId()); ok {
				names = append(names, t.GetName())
			}
		}
		return a.hides(ctx, names)
	})
}

// saysHidden says whether what a member of a classic group has said, or was told, names such a topic.
func (a *authorizer) saysHidden(ctx context.Context, protocol string, m *coordinatorv1.Member) bool {
	if !a.gate.On() || protocol != consumers {
		return false
	}
	var names []string
	for _, p := range m.GetProtocols() {
		var says kmsg.ConsumerMemberMetadata
		if says.ReadFrom(p.GetMetadata()) != nil {
			return true
		}
		names = append(names, says.Topics...)
	}
	if len(m.GetAssignment()) > 0 {
		var told kmsg.ConsumerMemberAssignment
		if told.ReadFrom(m.GetAssignment()) != nil {
			return true
		}
		for _, t := range told.Topics {
			names = append(names, t.Topic)
		}
	}
	return a.hides(ctx, names)
}

func (a *authorizer) hides(ctx context.Context, topics []string) bool {
	return slices.ContainsFunc(topics, func(name string) bool { return !a.seesTopic(ctx, name) })
}

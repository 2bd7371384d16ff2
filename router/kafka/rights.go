package kafka

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/api"
)

// need says which operation a request takes on each topic and group that it names, as in Kafka. Where it has one on the cluster beside
// them, either will do.
type need struct{ topic, group, cluster acl.Operation }

// open is for requests that everybody may make: what nodes there are, and who one is.
var open need

func (n need) on(kind acl.Kind) acl.Operation {
	return map[acl.Kind]acl.Operation{acl.Topic: n.topic, acl.Group: n.group, acl.Cluster: n.cluster}[kind]
}

func (c *conn) needOf(req kmsg.Request) need {
	o, _ := c.offered(req.Key())
	return o.need
}

// may says whether who asks may do what a request takes with something that this names. The answer does not depend on whether that is there.
func (c *conn) may(ctx context.Context, req kmsg.Request, kind acl.Kind, name string) error {
	if !c.Gate.On() {
		return nil
	}
	return c.Gate.May(ctx, c.needOf(req).on(kind), acl.Resource{Kind: kind, Name: name})
}

func (c *conn) mayTopic(ctx context.Context, req kmsg.Request, name string) error {
	return c.may(ctx, req, acl.Topic, name)
}

func (c *conn) mayGroup(ctx context.Context, req kmsg.Request, name string) error {
	return c.may(ctx, req, acl.Group, name)
}

func (c *conn) mayCluster(ctx context.Context, req kmsg.Request) error {
	return c.may(ctx, req, acl.Cluster, acl.ClusterName)
}

// led finds a partition that is led here, for who may do with its topic what a request takes.
func (c *conn) led(ctx context.Context, req kmsg.Request, topic string, partition int32) (*api.Led, error) {
	if err := c.mayTopic(ctx, req, topic); err != nil {
		return nil, err
	}
	return c.Seam.Led(topic, partition)
}

// mayAll says whether the right to the cluster, which includes that to all else, is there. Nobody is told that it is not.
func (c *conn) mayAll(ctx context.Context, req kmsg.Request) bool {
	return c.Gate.Allows(ctx, c.needOf(req).cluster, acl.TheCluster)
}

// topicsSeen are all topics of which who asks may know.
func (c *conn) topicsSeen(ctx context.Context) (seen []*metav1.Topic) {
	all := c.Seam.Table().Meta.TopicsByName()
	if !c.Gate.On() {
		return all
	}
	for _, t := range all {
		if c.seesTopic(ctx, t.GetName()) {
			seen = append(seen, t)
		}
	}
	return seen
}

// seesTopic and seesGroup say whether who asks may know of something: else it is left out.
func (c *conn) seesTopic(ctx context.Context, name string) bool {
	return c.Gate.Sees(ctx, acl.Resource{Kind: acl.Topic, Name: name})
}

func (c *conn) seesGroup(ctx context.Context, name string) bool {
	return c.Gate.Sees(ctx, acl.Resource{Kind: acl.Group, Name: name})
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
func (c *conn) operations(ctx context.Context, on acl.Resource) (bits int32) {
	for _, op := range on.Kind.Operations() {
		if op != acl.All && c.Gate.Allows(ctx, op, on) {
			bits |= 1 << op
		}
	}
	return bits
}

package kafka

import (
	"context"
	"log/slog"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/broker"
	"github.com/multiraftd/multiraftd/transport/guard"
)

const (
	// lookTimeMax is how long after its beginning a connection is that of somebody who only looks: kcat -L asks at once, and goes.
	lookTimeMax = 500 * time.Millisecond
	// silenceMax is how long a Java client may take from its last question to its first step.
	silenceMax = 30 * time.Second
	javaName   = "apache-kafka-java"
	// questionBytesMax is how large a question may be to be remembered: of what a connection at rest holds nobody keeps account.
	questionBytesMax = 256
)

// steps is what a connection shows of whether its client comes where it is sent. Most of those that don't arrive ask again and
// again. Java's before 4.0 ask once, forget the address that they came by, and try the ones that they were told for good.
type steps struct {
	since time.Time // when the connection began
	works bool      // it has asked for what only the right node does
	who   caller    // who works
	// Of a Java client: what it has asked for last, topics and the coordinator of a group, and whether it has asked for a producer's id.
	java                bool
	topics, coordinator sentHere
	numbered            bool
}

// sentHere says whether who asked for something is sent to this node: for some of it, or for all. It may be made only after the question,
// as topics are that a client is the first to use.
type sentHere func() (some, all bool)

// expected says whether the client does something here next. Java's producers and consumers ask only when they are about to.
func (s *steps) expected() bool {
	allHere := func(f sentHere) bool {
		if f == nil {
			return false
		}
		_, all := f()
		return all
	}
	return s.java && !s.works && (allHere(s.coordinator) || s.numbered && allHere(s.topics))
}

// remember keeps a question for later, if it may matter then.
func (s *steps) remember(question *sentHere, here sentHere, bytes int) {
	if *question = nil; s.java && bytes <= questionBytesMax {
		*question = here
	}
}

// arrivalWatcher logs a warning for clients that fetch metadata but never connect to an advertised
// address.
type arrivalWatcher struct {
	broker   *broker.Direct
	catalog  *catalog
	arrivals *arrivals
	logger   *slog.Logger
}

// watch looks at a request, which came in so many bytes, for the way that its client takes.
func (w *arrivalWatcher) watch(ctx context.Context, c *conn, req kmsg.Request, bytes int) {
	if c.steps.works {
		return
	}
	switch r := req.(type) {
	case *kmsg.SASLHandshakeRequest, *kmsg.SASLAuthenticateRequest:
	case *kmsg.ApiVersionsRequest:
		c.steps.java = r.ClientSoftwareName == javaName
	case *kmsg.InitProducerIDRequest:
		c.steps.numbered = true
	case *kmsg.MetadataRequest:
		if len(r.Topics) > 0 {
			here := func() (bool, bool) { return w.leads(r.Topics) }
			c.steps.remember(&c.steps.topics, here, bytes)
			if time.Since(c.steps.since) > lookTimeMax {
				w.asks(ctx, c, here)
			}
		}
	case *kmsg.FindCoordinatorRequest:
		here := func() (bool, bool) { return w.coordinates(r) }
		c.steps.remember(&c.steps.coordinator, here, bytes)
		w.asks(ctx, c, here)
	default:
		c.steps = steps{works: true, who: callerOf(guard.Host(ctx), c.client)}
		w.arrivals.arrive(c.steps.who)
	}
}

// asks notes a question for the way. Who is sent elsewhere is another node's affair.
func (w *arrivalWatcher) asks(ctx context.Context, c *conn, here sentHere) {
	if !w.arrivals.ask(callerOf(guard.Host(ctx), c.client), time.Now()) {
		return
	}
	if some, _ := here(); some {
		w.complainLost(ctx, c)
	}
}

// leads says whether this node leads some of the partitions of topics, or all. While one has no leader clients ask again for that.
func (w *arrivalWatcher) leads(topics []kmsg.MetadataRequestTopic) (some, all bool) {
	all = true
	for _, want := range topics {
		t, ok := w.broker.Table().Meta.Topic(w.catalog.topicNumber(want.TopicID))
		if want.Topic != nil {
			t, ok = w.broker.Table().Meta.TopicByName(*want.Topic)
		}
		if !ok {
			return false, false
		}
		for _, p := range t.GetPartitions() {
			switch w.broker.Partition(p).Node {
			case 0:
				return false, false
			case raftcore.NodeID(w.broker.Node()):
				some = true
			default:
				all = false
			}
		}
	}
	return some, some && all
}

func (w *arrivalWatcher) coordinates(req *kmsg.FindCoordinatorRequest) (some, all bool) {
	all = true
	groups := req.CoordinatorKeys
	if req.Version < 4 {
		groups = []string{req.CoordinatorKey}
	}
	for _, group := range groups {
		here := w.broker.Coordinates(group)
		some, all = some || here, all && here
	}
	return some, some && all
}

// miss notes that the client has been silent for silenceMax.
func (w *arrivalWatcher) miss(ctx context.Context, c *conn) {
	if c.steps.expected() && !w.arrivals.isHere(callerOf(guard.Host(ctx), c.client)) {
		w.complainLost(ctx, c)
	}
}

// complainLost says what to do for a client that does not arrive.
func (w *arrivalWatcher) complainLost(ctx context.Context, c *conn) {
	host := guard.Host(ctx)
	if !w.arrivals.mayName(host, time.Now()) {
		return
	}
	var told []string
	for _, n := range w.broker.Table().Meta.Nodes() {
		if w.catalog.door < len(n.GetKafkaAddrs()) {
			told = append(told, n.GetKafkaAddrs()[w.catalog.door])
		}
	}
	w.logger.Warn("Kafka client fetched metadata but never connected to an advertised address; if the client hangs, set --advertise-kafka on each node to an address that the client can reach",
		"host", host, "client", callerOf(host, c.client).name, "told", told)
}

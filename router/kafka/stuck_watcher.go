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
	// probeTimeMax is the connection age up to which Metadata requests are not tracked. Tools such
	// as kcat -L send one immediately and then disconnect.
	probeTimeMax = 500 * time.Millisecond
	// silenceMax is how long a Java client may stay silent after a discovery request before it
	// counts as stuck.
	silenceMax       = 30 * time.Second
	javaSoftwareName = "apache-kafka-java"
	// discoveryBytesMax is the size of the largest discovery request that a connection retains. It
	// is small because the memory of an idle connection is not charged to any budget.
	discoveryBytesMax = 256
)

// connProgress tracks whether a connection's client gets past discovery (Metadata and
// FindCoordinator). Most clients that cannot reach an advertised address repeat their discovery
// requests. Java clients before 4.0 instead send one, discard the bootstrap address, and retry the
// advertised addresses forever.
type connProgress struct {
	openedAt time.Time // when the connection was opened
	active   bool      // the client has sent a request beyond discovery
	client   clientKey // set when active is true
	// For a Java client: its last Metadata and FindCoordinator requests, and whether it has
	// requested a producer ID.
	isJava              bool
	topics, coordinator routesHereFunc
	requestedProducerID bool
}

// routesHereFunc reports whether this node serves some, or all, of the partitions or groups in a
// discovery request. It is evaluated lazily, because an auto-created topic exists only after the
// request.
type routesHereFunc func() (some, all bool)

// expectsRequest reports whether the client's next request should come to this node. Java producers
// and consumers send discovery requests only just before they use the result.
func (s *connProgress) expectsRequest() bool {
	allHere := func(f routesHereFunc) bool {
		if f == nil {
			return false
		}
		_, all := f()
		return all
	}
	return s.isJava && !s.active && (allHere(s.coordinator) || s.requestedProducerID && allHere(s.topics))
}

// remember stores a discovery request for expectsRequest, if the client is Java and the request is
// small enough. Otherwise it clears the stored request.
func (s *connProgress) remember(slot *routesHereFunc, here routesHereFunc, bytes int) {
	if *slot = nil; s.isJava && bytes <= discoveryBytesMax {
		*slot = here
	}
}

// stuckClientWatcher logs a warning for clients that fetch metadata but never connect to an
// advertised address.
type stuckClientWatcher struct {
	broker  *broker.Direct
	catalog *catalog
	tracker *stuckClientTracker
	logger  *slog.Logger
}

// observe updates the connection's progress for a request whose encoded size is bytes.
func (w *stuckClientWatcher) observe(ctx context.Context, c *conn, req kmsg.Request, bytes int) {
	if c.progress.active {
		return
	}
	switch r := req.(type) {
	case *kmsg.SASLHandshakeRequest, *kmsg.SASLAuthenticateRequest:
	case *kmsg.ApiVersionsRequest:
		c.progress.isJava = r.ClientSoftwareName == javaSoftwareName
	case *kmsg.InitProducerIDRequest:
		c.progress.requestedProducerID = true
	case *kmsg.MetadataRequest:
		if len(r.Topics) > 0 {
			here := func() (bool, bool) { return w.leads(r.Topics) }
			c.progress.remember(&c.progress.topics, here, bytes)
			if time.Since(c.progress.openedAt) > probeTimeMax {
				w.onDiscovery(ctx, c, here)
			}
		}
	case *kmsg.FindCoordinatorRequest:
		here := func() (bool, bool) { return w.coordinates(r) }
		c.progress.remember(&c.progress.coordinator, here, bytes)
		w.onDiscovery(ctx, c, here)
	default:
		c.progress = connProgress{active: true, client: newClientKey(guard.Host(ctx), c.clientID)}
		w.tracker.addActive(c.progress.client)
	}
}

// onDiscovery records a discovery request and warns if the client is stuck. A client that is routed
// only to other nodes may be active there, so it causes no warning.
func (w *stuckClientWatcher) onDiscovery(ctx context.Context, c *conn, here routesHereFunc) {
	if !w.tracker.recordDiscovery(newClientKey(guard.Host(ctx), c.clientID), time.Now()) {
		return
	}
	if some, _ := here(); some {
		w.warnStuck(ctx, c)
	}
}

// leads reports whether this node leads some, or all, of the topics' partitions. Both results are
// false while a partition has no leader, because clients then have a valid reason to repeat
// Metadata requests.
func (w *stuckClientWatcher) leads(topics []kmsg.MetadataRequestTopic) (some, all bool) {
	all = true
	for _, want := range topics {
		t, ok := w.broker.Table().Meta.Topic(w.catalog.topicIDFromUUID(want.TopicID))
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

func (w *stuckClientWatcher) coordinates(req *kmsg.FindCoordinatorRequest) (some, all bool) {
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

// onSilence handles a connection that has been silent for silenceMax. It warns if a request was
// expected and the client has no active connection.
func (w *stuckClientWatcher) onSilence(ctx context.Context, c *conn) {
	if c.progress.expectsRequest() && !w.tracker.isActive(newClientKey(guard.Host(ctx), c.clientID)) {
		w.warnStuck(ctx, c)
	}
}

// warnStuck logs a rate-limited warning that lists the advertised addresses and suggests a fix.
func (w *stuckClientWatcher) warnStuck(ctx context.Context, c *conn) {
	host := guard.Host(ctx)
	if !w.tracker.shouldWarn(host, time.Now()) {
		return
	}
	var advertised []string
	for _, n := range w.broker.Table().Meta.Nodes() {
		if w.catalog.addrIndex < len(n.GetKafkaAddrs()) {
			advertised = append(advertised, n.GetKafkaAddrs()[w.catalog.addrIndex])
		}
	}
	w.logger.Warn("Kafka client fetched metadata but never connected to an advertised address; if the client hangs, set --advertise-kafka on each node to an address that the client can reach",
		"host", host, "client", newClientKey(host, c.clientID).clientID, "told", advertised)
}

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
	// newConnGracePeriod is how long after a connection opens its Metadata requests are ignored by
	// the stuck client detection. Tools such as kcat -L send one immediately and then disconnect.
	newConnGracePeriod = 500 * time.Millisecond
	// stuckSilenceMax is how long a Java client may stay silent after a Metadata or FindCoordinator
	// request before it is assumed to be unable to reach its broker.
	stuckSilenceMax  = 30 * time.Second
	javaSoftwareName = "apache-kafka-java"
	// discoveryBytesMax is the size of the largest Metadata or FindCoordinator request that a
	// connection keeps in memory. It is small because no memory limit covers idle connections.
	discoveryBytesMax = 256
)

// connProgress tracks whether a connection's client gets past discovery (Metadata and
// FindCoordinator). Most clients that cannot reach an advertised address repeat their discovery
// requests. Java clients before 4.0 instead send one, discard the bootstrap address, and retry the
// advertised addresses forever.
type connProgress struct {
	openedAt      time.Time // when the connection was opened
	pastDiscovery bool      // the client got past metadata discovery
	client        clientKey // set when active is true
	// These fields are used only for Java clients. They hold the last Metadata and FindCoordinator
	// requests, and whether the client has requested a producer ID.
	isJava                            bool
	lastMetadata, lastFindCoordinator routesHereFunc
	requestedProducerID               bool
}

// routesHereFunc reports whether this node serves some, or all, of the partitions or consumer
// groups that a Metadata or FindCoordinator request names. It is evaluated lazily, because an
// auto-created topic exists only after the request.
type routesHereFunc func() (some, all bool)

// expectsRequest reports whether a Java client was directed to this node and should send its next
// request here. Java clients look up a leader or coordinator only just before they use it.
func (s *connProgress) expectsRequest() bool {
	allHere := func(f routesHereFunc) bool {
		if f == nil {
			return false
		}
		_, all := f()
		return all
	}
	return s.isJava && !s.pastDiscovery && (allHere(s.lastFindCoordinator) || s.requestedProducerID && allHere(s.lastMetadata))
}

// rememberDiscovery stores a Metadata or FindCoordinator request in slot, for expectsRequest. It
// clears slot instead if the client is not Java or the request is too large.
func (s *connProgress) rememberDiscovery(slot *routesHereFunc, here routesHereFunc, bytes int) {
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

// observeRequest updates the connection's stuck client detection with one request. bytes is the
// request's encoded size.
func (w *stuckClientWatcher) observeRequest(ctx context.Context, c *conn, req kmsg.Request, bytes int) {
	if c.discoveryProgress.pastDiscovery {
		return
	}
	switch r := req.(type) {
	case *kmsg.SASLHandshakeRequest, *kmsg.SASLAuthenticateRequest:
	case *kmsg.ApiVersionsRequest:
		c.discoveryProgress.isJava = r.ClientSoftwareName == javaSoftwareName
	case *kmsg.InitProducerIDRequest:
		c.discoveryProgress.requestedProducerID = true
	case *kmsg.MetadataRequest:
		if len(r.Topics) > 0 {
			here := func() (bool, bool) { return w.leadsTopics(r.Topics) }
			c.discoveryProgress.rememberDiscovery(&c.discoveryProgress.lastMetadata, here, bytes)
			if time.Since(c.discoveryProgress.openedAt) > newConnGracePeriod {
				w.onDiscovery(ctx, c, here)
			}
		}
	case *kmsg.FindCoordinatorRequest:
		here := func() (bool, bool) { return w.coordinatesGroups(r) }
		c.discoveryProgress.rememberDiscovery(&c.discoveryProgress.lastFindCoordinator, here, bytes)
		w.onDiscovery(ctx, c, here)
	default:
		c.discoveryProgress = connProgress{pastDiscovery: true, client: newClientKey(guard.Host(ctx), c.clientID)}
		w.tracker.addActive(c.discoveryProgress.client)
	}
}

// onDiscovery records a Metadata or FindCoordinator request, and logs a warning if the client seems
// unable to reach this node. A client that is directed only to other nodes causes no warning,
// because it may be active there.
func (w *stuckClientWatcher) onDiscovery(ctx context.Context, c *conn, here routesHereFunc) {
	if !w.tracker.recordDiscovery(newClientKey(guard.Host(ctx), c.clientID), time.Now()) {
		return
	}
	if some, _ := here(); some {
		w.warnStuck(ctx, c)
	}
}

// leadsTopics reports whether this node leads some, or all, of the topics' partitions. Both results
// are false while a partition has no leader, because clients then have a valid reason to repeat
// Metadata requests.
func (w *stuckClientWatcher) leadsTopics(topics []kmsg.MetadataRequestTopic) (some, all bool) {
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

func (w *stuckClientWatcher) coordinatesGroups(req *kmsg.FindCoordinatorRequest) (some, all bool) {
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

// onSilence handles a connection that has sent nothing for stuckSilenceMax. It logs a warning if
// the client was directed to this node but has not produced or consumed on any connection.
func (w *stuckClientWatcher) onSilence(ctx context.Context, c *conn) {
	if c.discoveryProgress.expectsRequest() && !w.tracker.isActive(newClientKey(guard.Host(ctx), c.clientID)) {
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
		if w.catalog.listenerIndex < len(n.GetKafkaAddrs()) {
			advertised = append(advertised, n.GetKafkaAddrs()[w.catalog.listenerIndex])
		}
	}
	w.logger.Warn("Kafka client fetched metadata but never connected to an advertised address; if the client hangs, set --advertise-kafka on each node to an address that the client can reach",
		"host", host, "client", newClientKey(host, c.clientID).clientID, "told", advertised)
}

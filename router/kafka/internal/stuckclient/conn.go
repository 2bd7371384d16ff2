package stuckclient

import (
	"net"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	// SilentClientTimeout is how long a connection may go without a request before the server must
	// call ObserveSilence.
	SilentClientTimeout = 30 * time.Second
	// reachabilityReportInterval limits how often a connection notifies the Watcher that its client
	// can reach the advertised address. The limit keeps most requests from taking the Watcher's
	// lock.
	reachabilityReportInterval = time.Minute
	javaSoftwareName           = "apache-kafka-java"
)

// Endpoints provides the two addresses of a connection. A net.Conn implements it.
type Endpoints interface {
	LocalAddr() net.Addr
	RemoteAddr() net.Addr
}

// Conn observes one client connection. It is safe for concurrent use.
type Conn struct {
	watcher   *Watcher
	host      string
	endpoints Endpoints

	mu       sync.Mutex
	clientID string
	// reachabilityReportedAt is when this connection last notified the Watcher that its client can
	// reach the advertised address. It is zero until a request proves that.
	reachabilityReportedAt time.Time
	isJavaClient           bool
	// requestedProducerID is set once the client has sent InitProducerId. allowsAutoCreation is set
	// if its latest Metadata request allowed topic auto-creation. Either one shows that the client
	// intends to use the topics that it looks up. Admin clients do neither.
	requestedProducerID, allowsAutoCreation bool
	requestedAllTopics                      bool // the latest Metadata request named no topic
	// nodeLeadsAllPartitions is set if the latest Metadata response named this node as the leader
	// of every partition. nodeCoordinatesAllGroups is set if the latest FindCoordinator response
	// named only this node.
	nodeLeadsAllPartitions, nodeCoordinatesAllGroups bool
	leaderLookups                                    retrySeries
}

// Watch returns an observer for a new connection from a client on host.
func (w *Watcher) Watch(host string, endpoints Endpoints) *Conn {
	return &Conn{watcher: w, host: host, endpoints: endpoints}
}

// ObserveRequest records a decoded request.
func (c *Conn) ObserveRequest(req kmsg.Request, clientID string) {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.clientID = clientID
	reached := !c.reachabilityReportedAt.IsZero()
	switch r := req.(type) {
	case *kmsg.SASLHandshakeRequest, *kmsg.SASLAuthenticateRequest, *kmsg.FindCoordinatorRequest:
	case *kmsg.ApiVersionsRequest:
		c.isJavaClient = r.ClientSoftwareName == javaSoftwareName
		// In ApiVersions, a client can send the ID of the node that it expects to reach (KIP-1242).
		// The client learned that ID together with the node's advertised address. A matching ID
		// therefore shows that it connected to the advertised address.
		reached = reached || r.NodeID == c.watcher.nodeID
	case *kmsg.InitProducerIDRequest:
		c.requestedProducerID = true
	case *kmsg.MetadataRequest:
		// Metadata versions below 4 have no AllowAutoTopicCreation field, and always allow
		// auto-creation.
		c.allowsAutoCreation = r.AllowAutoTopicCreation || r.Version < 4
		c.requestedAllTopics = len(r.Topics) == 0
	default:
		// Clients send nearly all other requests only to advertised addresses, so this client has
		// reached one.
		reached = true
	}

	if now := c.watcher.now(); reached && now.Sub(c.reachabilityReportedAt) >= reachabilityReportInterval {
		c.reachabilityReportedAt = now
		c.watcher.recordAdvertisedAddrReached(c.host, now)
	}
}

// ObserveResponse records a Metadata or FindCoordinator response. It logs a warning if the client
// seems stuck: for retryTimeBeforeWarning, responses have named this node as a leader or
// coordinator, but the client has not connected to the advertised address. A response that names
// only other nodes does not count, because the client may be connected to those nodes.
func (c *Conn) ObserveResponse(resp kmsg.Response) {
	switch r := resp.(type) {
	case *kmsg.MetadataResponse:
		some, all := leadsPartitions(c.watcher.nodeID, r)
		c.mu.Lock()
		defer c.mu.Unlock()

		if c.requestedAllTopics || !c.allowsAutoCreation && !c.requestedProducerID {
			return
		}

		c.nodeLeadsAllPartitions = all
		if some && c.leaderLookups.add(c.watcher.now()) {
			c.warnClientStuck()
		}
	case *kmsg.FindCoordinatorResponse:
		some, all := coordinatesGroups(c.watcher.nodeID, r)
		c.mu.Lock()
		defer c.mu.Unlock()
		c.nodeCoordinatesAllGroups = all
		if some && c.watcher.recordCoordinatorLookup(c.host, c.watcher.now()) {
			c.warnClientStuck()
		}
	}
}

// ObserveSilence records that the client has sent nothing for SilentClientTimeout. It logs a
// warning if the client is a Java client and a response named only this node as its leader or
// coordinator. A Java client looks up a leader or coordinator just before using it, so silence
// suggests that it cannot reach the advertised address.
func (c *Conn) ObserveSilence() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.isJavaClient && (c.nodeCoordinatesAllGroups || c.requestedProducerID && c.nodeLeadsAllPartitions) {
		c.warnClientStuck()
	}
}

// leadsPartitions reports whether the node leads some, or all, of the partitions in resp. Both
// results are false if a topic or partition has an error, because retries are then normal.
func leadsPartitions(nodeID int32, resp *kmsg.MetadataResponse) (some, all bool) {
	all = true
	for _, t := range resp.Topics {
		if t.ErrorCode != 0 {
			return false, false
		}

		for _, p := range t.Partitions {
			if p.ErrorCode != 0 {
				return false, false
			}
			some = some || p.Leader == nodeID
			all = all && p.Leader == nodeID
		}
	}
	return some, some && all
}

// coordinatesGroups reports whether the node coordinates some, or all, of the consumer groups in
// resp.
func coordinatesGroups(nodeID int32, resp *kmsg.FindCoordinatorResponse) (some, all bool) {
	if len(resp.Coordinators) == 0 { // versions below 4 return a single coordinator
		return resp.NodeID == nodeID, resp.NodeID == nodeID
	}

	all = true
	for _, c := range resp.Coordinators {
		some = some || c.NodeID == nodeID
		all = all && c.NodeID == nodeID
	}
	return some, all
}

// warnClientStuck logs that the client has not connected to an advertised address. It logs nothing
// if the client's host has reached that address, or if a recent warning named the host. The caller
// must hold c.mu.
func (c *Conn) warnClientStuck() {
	if !c.reachabilityReportedAt.IsZero() {
		return
	}

	advertised := c.watcher.advertisedAddrs()
	if c.isLocalClientOnAdvertisedAddr(advertised) || !c.watcher.allowWarning(c.host, c.watcher.now()) {
		return
	}

	c.watcher.logger.Warn("Kafka client fetched metadata but never connected to an advertised address; "+
		"if the client hangs, set --advertise-kafka on each node to an address that the client can reach",
		"host", c.host, "client", c.clientID[:min(len(c.clientID), clientIDBytesMax)], "told", advertised)
}

// isLocalClientOnAdvertisedAddr reports whether the client runs on this machine and has connected
// to an advertised address. It returns false for all remote clients. Their connections may pass
// through NAT, such as a container's published port, so the server cannot tell which address they
// dialed.
func (c *Conn) isLocalClientOnAdvertisedAddr(advertised []string) bool {
	local, localIsTCP := c.endpoints.LocalAddr().(*net.TCPAddr)
	remote, remoteIsTCP := c.endpoints.RemoteAddr().(*net.TCPAddr)
	if !localIsTCP || !remoteIsTCP || !remote.IP.IsLoopback() && !remote.IP.Equal(local.IP) {
		return false
	}
	return slices.Contains(advertised, local.String()) ||
		local.IP.IsLoopback() && slices.Contains(advertised, "localhost:"+strconv.Itoa(local.Port))
}

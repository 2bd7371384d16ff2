package transactional

import (
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/transaction"
)

const (
	requestTimeout      = 2 * time.Second
	networkDelayMax     = 10 * time.Millisecond
	lateRequestDelayMax = 1500 * time.Millisecond
	// connectionResetDelayMax is the longest time that a client waits before it abandons a
	// connection with a delayed request. It is short, so that the delayed request often arrives
	// during the client's next transaction.
	connectionResetDelayMax = 100 * time.Millisecond
	backoffMax              = 100 * time.Millisecond
)

var errNoResponse = errors.New("no response")

// network carries the requests of all clients.
type network struct {
	Cluster
	rnd                    *rand.Rand
	faultsPerMille         int             // the chance of each fault, per request
	lastConnectionIDByNode map[Node]uint64 // the ID of the last connection that each node has accepted
	pendingRequests        []*request
}

// request is a request that is on its way to a node, or that the node has not answered yet.
type request struct {
	node  Node
	group raftcore.GroupID
}

func (n *network) randomBoolPerMille(perMille int) bool { return n.rnd.IntN(1000) < perMille }

func (n *network) shouldInjectFault() bool {
	return n.InjectsFaults() && n.randomBoolPerMille(n.faultsPerMille)
}

func (n *network) randomDuration(d time.Duration) time.Duration {
	return 1 + time.Duration(n.rnd.Int64N(int64(d)))
}

func (n *network) afterBackoff(f func()) { n.After(n.randomDuration(backoffMax), f) }

// oldestPendingRequest returns a request that a running node still has to answer, or nil.
func (n *network) oldestPendingRequest() *request {
	n.pendingRequests = slices.DeleteFunc(n.pendingRequests, func(r *request) bool { return !r.node.IsRunning() })
	if len(n.pendingRequests) == 0 {
		return nil
	}
	return n.pendingRequests[0]
}

// connection is a simulated client connection. It delivers requests in order, even after the client
// has abandoned it.
type connection struct {
	node                   Node
	id                     uint64
	lastRequestArrivalTime time.Duration
}

// client is a simulated client process. It has one connection for each Raft group that it uses.
type client struct {
	*network
	// usesTransactionsV2 selects version 2 of Kafka's transaction protocol. That version tolerates
	// a duplicate of any request, so the simulated network sometimes duplicates requests. With
	// version 1, the only duplicates are the client's retries on new connections.
	usesTransactionsV2 bool
	connections        map[raftcore.GroupID]*connection
	hasExited          bool
}

func (n *network) newClient(isVersion2 bool) *client {
	return &client{network: n, usesTransactionsV2: isVersion2, connections: map[raftcore.GroupID]*connection{}}
}

// connect returns a connection to the presumed leader of Raft group g, or nil if there is no
// leader.
func (c *client) connect(g raftcore.GroupID) *connection {
	if conn := c.connections[g]; conn != nil && conn.node.IsRunning() {
		return conn
	}

	node := c.Leader(g)
	if node == nil {
		return nil
	}

	c.lastConnectionIDByNode[node]++
	c.connections[g] = &connection{node: node, id: c.lastConnectionIDByNode[node]}
	return c.connections[g]
}

// messageBuilder builds the message that carries a client request to a node's actor. It is called
// each time the simulated network delivers the request.
type messageBuilder[T any] func(conn transaction.Connection, reply func(T, error)) any

// callGroupLeader sends one request to the leader of Raft group g. It calls done once, unless the
// client has exited.
func callGroupLeader[T any](c *client, g raftcore.GroupID, build messageBuilder[T], done func(T, error)) {
	conn := c.connect(g)
	isDone := false
	finish := func(value T, err error) {
		if isDone || c.hasExited {
			return
		}

		isDone = true
		_, isFromCoordinator := errors.AsType[transaction.Error](err)
		if err != nil && !isFromCoordinator && c.connections[g] == conn {
			delete(c.connections, g)
		}
		done(value, err)
	}

	giveUpAfter := func(d time.Duration) { c.After(d, func() { finish(*new(T), errNoResponse) }) }
	if conn == nil || c.shouldInjectFault() { // the request is lost
		giveUpAfter(c.randomDuration(connectionResetDelayMax))
		return
	}

	giveUpAfter(requestTimeout)
	delay := c.randomDuration(networkDelayMax)
	if c.shouldInjectFault() {
		delay = connectionResetDelayMax + c.randomDuration(lateRequestDelayMax)
		giveUpAfter(c.randomDuration(connectionResetDelayMax))
	}

	conn.lastRequestArrivalTime = max(conn.lastRequestArrivalTime, c.Now()+delay)
	deliverRequest(c, g, conn, conn.lastRequestArrivalTime-c.Now(), build, func(value T, err error) {
		if c.shouldInjectFault() { // the response is lost
			giveUpAfter(c.randomDuration(connectionResetDelayMax))
			return
		}
		c.After(c.randomDuration(networkDelayMax), func() { finish(value, err) })
	})

	if c.usesTransactionsV2 && c.shouldInjectFault() {
		deliverRequest(c, g, conn, conn.lastRequestArrivalTime-c.Now()+c.randomDuration(lateRequestDelayMax), build,
			func(T, error) {})
	}
}

func deliverRequest[T any](
	c *client,
	g raftcore.GroupID,
	conn *connection,
	delay time.Duration,
	build messageBuilder[T],
	reply func(T, error),
) {
	r := &request{conn.node, g}
	c.pendingRequests = append(c.pendingRequests, r)
	c.After(delay, func() {
		if !conn.node.IsRunning() {
			reply(*new(T), errNoResponse)
			return
		}

		var identity transaction.Connection
		if !c.usesTransactionsV2 {
			identity = transaction.Connection{ID: conn.id, NewestID: c.lastConnectionIDByNode[conn.node]}
		}

		conn.node.Dispatch(g, build(identity, func(value T, err error) {
			if !conn.node.IsRunning() {
				return
			}

			i := slices.Index(c.pendingRequests, r)
			if i < 0 {
				c.Failf("a request is answered twice", "group %d: %v", g, err)
				return
			}

			c.pendingRequests = slices.Delete(c.pendingRequests, i, i+1)
			if errors.Is(err, transaction.ErrPossiblyDelayedRequest) {
				c.CountEvent(OldConnectionRejected)
			}
			reply(value, err)
		}))
	})
}

// callWithRetries retries a request until it succeeds or fails with an error that a retry cannot
// fix.
func callWithRetries[T any](c *client, g raftcore.GroupID, build messageBuilder[T], done func(T, error)) {
	callGroupLeader(c, g, build, func(value T, err error) {
		if err == nil || isProducerRejected(err) || isMemberRejected(err) {
			done(value, err)
			return
		}
		c.afterBackoff(func() { callWithRetries(c, g, build, done) })
	})
}

// errorOnlyReply adapts a reply function for a request whose reply is only an error.
func errorOnlyReply(reply func(struct{}, error)) func(error) {
	return func(err error) { reply(struct{}{}, err) }
}

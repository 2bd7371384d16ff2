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
	requestTimeout  = 2 * time.Second
	networkDelayMax = 10 * time.Millisecond
	lateDelayMax    = 1500 * time.Millisecond
	// resetDelayMax is how soon a client abandons a connection on which a request is stuck. It is
	// short, so that the request often arrives during the client's next transaction.
	resetDelayMax = 100 * time.Millisecond
	backoffMax    = 100 * time.Millisecond
)

var errNoResponse = errors.New("no response")

// network carries the requests of all clients.
type network struct {
	Cluster
	rnd            *rand.Rand
	faultsPerMille int             // the chance of each fault, per request
	newestIDByNode map[Node]uint64 // the ID of the last connection that each node has accepted
	unanswered     []*request
}

// request is a request that is on its way to a node, or that the node has not answered yet.
type request struct {
	node  Node
	group raftcore.GroupID
}

func (n *network) chance(perMille int) bool { return n.rnd.IntN(1000) < perMille }

func (n *network) isFaultDue() bool { return n.InjectsFaults() && n.chance(n.faultsPerMille) }

func (n *network) upTo(d time.Duration) time.Duration {
	return 1 + time.Duration(n.rnd.Int64N(int64(d)))
}

func (n *network) afterBackoff(f func()) { n.After(n.upTo(backoffMax), f) }

// oldestUnanswered returns a request that a running node still has to answer, or nil.
func (n *network) oldestUnanswered() *request {
	if n.unanswered = slices.DeleteFunc(n.unanswered, func(r *request) bool { return !r.node.IsRunning() }); len(n.unanswered) == 0 {
		return nil
	}
	return n.unanswered[0]
}

// connection is a simulated client connection. It delivers requests in order, even after the client
// has abandoned it.
type connection struct {
	node        Node
	id          uint64
	lastArrival time.Duration
}

// client is a simulated client process. It has one connection for each Raft group that it uses.
type client struct {
	*network
	// isVersion2 selects version 2 of Kafka's transaction protocol. That version tolerates a
	// duplicate of any request, so the simulated network sometimes duplicates requests. With
	// version 1, the only duplicates are the client's retries on new connections.
	isVersion2  bool
	connections map[raftcore.GroupID]*connection
	hasExited   bool
}

func (n *network) newClient(isVersion2 bool) *client {
	return &client{network: n, isVersion2: isVersion2, connections: map[raftcore.GroupID]*connection{}}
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
	c.newestIDByNode[node]++
	c.connections[g] = &connection{node: node, id: c.newestIDByNode[node]}
	return c.connections[g]
}

// messageBuilder returns the actor message for one delivery of a request.
type messageBuilder[T any] func(conn transaction.Connection, reply func(T, error)) any

// call sends one request to the leader of Raft group g. It calls done once, unless the client has
// exited.
func call[T any](c *client, g raftcore.GroupID, build messageBuilder[T], done func(T, error)) {
	conn, isDone := c.connect(g), false
	finish := func(value T, err error) {
		if isDone || c.hasExited {
			return
		}
		isDone = true
		if _, isFromCoordinator := errors.AsType[transaction.Error](err); err != nil && !isFromCoordinator && c.connections[g] == conn {
			delete(c.connections, g)
		}
		done(value, err)
	}
	giveUpAfter := func(d time.Duration) { c.After(d, func() { finish(*new(T), errNoResponse) }) }
	if conn == nil || c.isFaultDue() { // the request is lost
		giveUpAfter(c.upTo(resetDelayMax))
		return
	}
	giveUpAfter(requestTimeout)
	delay := c.upTo(networkDelayMax)
	if c.isFaultDue() {
		delay = resetDelayMax + c.upTo(lateDelayMax)
		giveUpAfter(c.upTo(resetDelayMax))
	}
	conn.lastArrival = max(conn.lastArrival, c.Now()+delay)
	deliver(c, g, conn, conn.lastArrival-c.Now(), build, func(value T, err error) {
		if c.isFaultDue() { // the response is lost
			giveUpAfter(c.upTo(resetDelayMax))
			return
		}
		c.After(c.upTo(networkDelayMax), func() { finish(value, err) })
	})
	if c.isVersion2 && c.isFaultDue() {
		deliver(c, g, conn, conn.lastArrival-c.Now()+c.upTo(lateDelayMax), build, func(T, error) {})
	}
}

func deliver[T any](c *client, g raftcore.GroupID, conn *connection, delay time.Duration, build messageBuilder[T], reply func(T, error)) {
	r := &request{conn.node, g}
	c.unanswered = append(c.unanswered, r)
	c.After(delay, func() {
		if !conn.node.IsRunning() {
			reply(*new(T), errNoResponse)
			return
		}
		var identity transaction.Connection
		if !c.isVersion2 {
			identity = transaction.Connection{ID: conn.id, NewestID: c.newestIDByNode[conn.node]}
		}
		conn.node.Dispatch(g, build(identity, func(value T, err error) {
			if !conn.node.IsRunning() {
				return
			}
			i := slices.Index(c.unanswered, r)
			if i < 0 {
				c.Failf("a request is answered twice", "group %d: %v", g, err)
				return
			}
			if c.unanswered = slices.Delete(c.unanswered, i, i+1); errors.Is(err, transaction.ErrRepeatRequest) {
				c.Count(OldConnectionRejected)
			}
			reply(value, err)
		}))
	})
}

// callUntilDefinite retries a request until it succeeds or fails with an error that a retry cannot
// fix.
func callUntilDefinite[T any](c *client, g raftcore.GroupID, build messageBuilder[T], done func(T, error)) {
	call(c, g, build, func(value T, err error) {
		if err == nil || isProducerRejected(err) || isMemberRejected(err) {
			done(value, err)
			return
		}
		c.afterBackoff(func() { callUntilDefinite(c, g, build, done) })
	})
}

// withoutValue adapts a reply function for a request whose reply is only an error.
func withoutValue(reply func(struct{}, error)) func(error) {
	return func(err error) { reply(struct{}{}, err) }
}

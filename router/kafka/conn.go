package kafka

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/internal/portable"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/broker"
	"github.com/multiraftd/multiraftd/router/kafka/internal/redirect"
	"github.com/multiraftd/multiraftd/router/kafka/internal/stuckclient"
	"github.com/multiraftd/multiraftd/transport/guard"
	"github.com/multiraftd/multiraftd/transport/packing"
)

// These constants set the sizes, limits and timeouts of a connection. The maximum size of a
// request other than Produce follows from broker.Local.RequestBytesMax.
const (
	requestPrefixBytes = 8 // the start of a request: size, API key and version
	correlationIDBytes = 4 // the correlation ID follows the prefix
	// readBufferBytes is the size of each connection's read buffer. It is large enough for one
	// system call to read a small request, such as an incremental Fetch.
	readBufferBytes = 512
	// decodeMemoryMultiplier is the memory reserved for a decoded request, as a multiple of its
	// encoded size. It does not apply to Produce requests, which consist mostly of records.
	decodeMemoryMultiplier = 32
	// pooledProduceBytesMax is the size of the largest Produce request that is read into a pooled
	// buffer. The buffer can be twice as large as the request.
	pooledProduceBytesMax = 2 << 20
	// waitingRequestElementBytes is the memory reserved for each array element of a waiting
	// request, such as each partition of a Fetch that waits for records. It covers the decoded
	// element and the handler's state for it.
	waitingRequestElementBytes = 256
	acknowledgeTypesPerElement = 8                // parsed acknowledgements that fit in one such element
	pendingRequestsMax         = 64               // requests per connection that are queued for a response
	idleTimeout                = 10 * time.Minute // maximum time between two requests; Kafka's default
	responderIdleTimeout       = time.Second      // idle time after which the response goroutine exits
)

// conn is one client connection. One goroutine reads the requests, and a second one, the responder,
// writes the responses. The responder exits while the connection is idle. That saves memory,
// because most connections are idle and goroutine stacks are their largest cost.
type conn struct {
	net.Conn
	id                            uint64 // sequence number of the connection on this node, from 1
	reader                        *bufio.Reader
	upload                        upload // reads the body of the current request
	remoteAddr                    string
	listener                      *listener
	requestBuffer, responseBuffer broker.Share
	large                         largeMessages
	authSession                   authSession
	clientID                      string // client ID of the most recently decoded request
	usage                         connUsage
	stuckClientObserver           *stuckclient.Conn
	identifiedLibrary             atomic.Uint32 // a clientLibrary
	resendTracker                 resendTracker
	unansweredProduces            atomic.Int32   // Produce requests whose appends have not all completed
	redirectGuard                 redirect.Guard // used only by the goroutine that writes responses
	// produceThrottledUntil enforces the user's produce quota: the connection reads no request
	// before this time. It is zero if the connection is not throttled.
	produceThrottledUntil time.Time
	// pooledProduceBody is the pooled buffer that holds the request just read, if any. The Produce
	// handler takes it over.
	pooledProduceBody *[]byte
	// reservedResponseBytes is the memory reserved in responseBuffer for the response being built.
	reservedResponseBytes int
	responderWaitGroup    sync.WaitGroup

	mu                     sync.Mutex // guards the fields below
	pendingRequestsChanged sync.Cond  // signaled when pendingRequests or idle changes
	pendingRequests        []pendingRequest
	responderRunning       bool
	// idle is true if the client has sent no request recently. The goroutine that writes responses
	// then exits once pendingRequests is empty.
	idle        bool
	pausedUntil time.Time          // no request is read before this time, to enforce the fetch and request quotas
	throttling  *broker.Throttling // a pointer, because replicas refer to it after the connection has closed
}

// pendingRequest is a request that has started and is waiting for its response.
type pendingRequest struct {
	correlationID      int32
	version            int16
	flexibleHeader     bool // the response header has tagged fields
	headerlessSASL     bool // a SASL message without a Kafka header
	closeAfterResponse bool
	callerCtx          context.Context
	buildResponse      buildResponseFunc
	reservedBytes      int // memory reserved for the request in conn.requestBuffer
	largeBytes         int // the same in largeMessages.requestBuffer
	usage              requestUsage
}

// newConn returns the conn for c. peeked holds the bytes that were read from c to detect TLS.
func newConn(l *listener, c net.Conn, peeked []byte) *conn {
	_, encrypted := c.(*tls.Conn)
	k := &conn{
		Conn:        c,
		id:          l.server.lastConnID.Add(1),
		remoteAddr:  c.RemoteAddr().String(),
		listener:    l,
		throttling:  new(broker.Throttling),
		authSession: authSession{server: l.server, security: l.security, usesTLS: encrypted, caller: callerFromConn(c)},
	}

	k.reader = bufio.NewReaderSize(io.MultiReader(bytes.NewReader(peeked), c), readBufferBytes)
	k.pendingRequestsChanged.L = &k.mu
	k.redirectGuard.Budget = &l.server.redirectBudget
	return k
}

// run serves the connection until it closes. An error describes what the client did wrong.
func (c *conn) run(ctx context.Context, cancel context.CancelFunc) error {
	c.requestBuffer, c.responseBuffer = c.listener.broker.Inflow(ctx), c.listener.broker.Outflow(ctx)
	c.large.requestBuffer = c.listener.broker.LargeInflow(ctx)
	c.large.responseBuffer = c.listener.broker.LargeOutflow(ctx)
	defer c.large.close()
	defer c.requestBuffer.Close()
	defer c.responseBuffer.Close()
	defer c.redirectGuard.Close()
	defer c.closeShareSessions()

	c.authSession.connCtx = ctx
	c.authSession.callerCtx = access.ContextWithCaller(ctx, c.authSession.caller)
	c.authSession.connection = c.listener.broker.Usage().Open(c.authSession.callerCtx)
	defer c.authSession.connection.Close()
	defer c.recordConnect()

	c.authSession.closeConn = cancel
	c.stuckClientObserver = c.listener.stuckClientWatcher.Watch(guard.ClientHost(ctx), c)
	err := c.readLoop(ctx)
	cancel() // wakes a Fetch that is waiting for records
	c.markIdle()
	c.responderWaitGroup.Wait()
	return err
}

// readLoop reads requests and starts their handlers until the connection closes. Each request
// counts as in flight, so that a shutdown waits for it, until respondLoop has sent the response.
func (c *conn) readLoop(ctx context.Context) error {
	for {
		r, err := c.readRequest(ctx)
		if rejected, ok := errors.AsType[rejectedClientError](err); ok {
			c.finishResponses(ctx)
			return rejected.error
		}
		if err != nil {
			return ignoreDisconnect(ctx, err)
		}
		if r.unreadBytes > 0 {
			if err := c.serveLargeProduce(ctx, r); errors.Is(err, errShuttingDown) {
				return nil
			} else if err != nil {
				return ignoreDisconnect(ctx, err)
			}
			continue
		}
		if c.listener.broker.Enter() != nil {
			return nil // the node is shutting down, and the client will use another one
		}

		p, err := c.startRequest(r)
		if err != nil {
			c.listener.broker.Exit()
			return err
		}
		c.submit(p)
		if p.closeAfterResponse {
			<-ctx.Done() // respondLoop cancels ctx after the last response
			return c.authSession.sasl.err
		}
	}
}

func (c *conn) submit(p pendingRequest) {
	if c.enqueueRequest(p) {
		c.responderWaitGroup.Go(c.respondLoop)
	}
}

// enqueueRequest queues a request for the goroutine that writes responses, and reports whether the
// caller must start that goroutine. It blocks while pendingRequestsMax requests are queued.
func (c *conn) enqueueRequest(p pendingRequest) (startResponder bool) {
	c.mu.Lock()
	defer c.mu.Unlock()

	for len(c.pendingRequests) >= pendingRequestsMax {
		c.pendingRequestsChanged.Wait()
	}

	c.pendingRequests = append(c.pendingRequests, p)
	c.pendingRequestsChanged.Signal()
	startResponder = !c.responderRunning
	c.responderRunning = true
	c.idle = false
	return startResponder
}

// dequeueRequest returns the oldest queued request, and waits for one if necessary. It returns
// false if the queue is empty and the connection is idle.
func (c *conn) dequeueRequest() (p pendingRequest, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()

	for len(c.pendingRequests) == 0 {
		if c.idle {
			c.pendingRequests = nil
			c.responderRunning = false
			return p, false
		}
		c.pendingRequestsChanged.Wait()
	}

	p, c.pendingRequests[0] = c.pendingRequests[0], p
	c.pendingRequests = c.pendingRequests[1:]
	c.pendingRequestsChanged.Signal()
	return p, true
}

// markIdle marks the connection as idle. The goroutine that writes responses then exits once it has
// sent all pending responses.
func (c *conn) markIdle() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.idle = true
	c.pendingRequestsChanged.Signal()
}

// respondLoop is the responder goroutine. It sends responses in request order until the connection
// is idle.
func (c *conn) respondLoop() {
	for p, ok := c.dequeueRequest(); ok; p, ok = c.dequeueRequest() {
		if err := c.buildAndSendResponse(p.callerCtx, p); err != nil || p.closeAfterResponse {
			c.authSession.closeConn()
		}
		c.listener.broker.Exit()
	}
}

// rejectedClientError means that the client may send no more requests. Its earlier requests are valid.
type rejectedClientError struct{ error }

// ignoreDisconnect returns nil if the connection was closed or reset in an ordinary way, and err
// otherwise.
func ignoreDisconnect(ctx context.Context, err error) error {
	if ctx.Err() != nil || errors.Is(err, io.EOF) || portable.IsConnReset(err) ||
		errors.Is(err, net.ErrClosed) {
		return nil
	}
	return err
}

// rawRequest is a request that has been read but not decoded.
type rawRequest struct {
	apiSpec
	version        int16
	headerlessSASL bool   // a SASL message without a Kafka header
	body           []byte // starts at the correlation ID
	reservedBytes  int    // memory reserved for the request in conn.requestBuffer
	// unreadBytes is the size of a large Produce request, which has no body yet.
	unreadBytes int
}

// readRequest reads the next request. It first waits until the client is within its quota and the
// node's request buffer has space for the request.
func (c *conn) readRequest(ctx context.Context) (r rawRequest, err error) {
	if c.authSession.sasl.omitsKafkaHeader {
		return c.readSASLMessage(ctx)
	}

	var prefix [requestPrefixBytes]byte
	if err := c.readSizeAndAPIKey(prefix[:]); err != nil {
		return r, err
	}

	key := int16(binary.BigEndian.Uint16(prefix[4:]))
	c.startUsage(kmsg.Key(key))
	if err := c.awaitQuotas(ctx); err != nil {
		return r, err
	}

	size := int(int32(binary.BigEndian.Uint32(prefix[:]))) - (requestPrefixBytes - 4)
	r.version = int16(binary.BigEndian.Uint16(prefix[6:]))
	if err := detectNonKafkaProtocol(prefix); err != nil {
		return r, err
	}

	var ok bool
	r.apiSpec, ok = c.listener.supportedAPIs.find(key)
	if !ok {
		return r, fmt.Errorf("unsupported API key %d (%s)", key, kmsg.NameForKey(key))
	}
	if err := c.authSession.admitRequest(r.key); err != nil {
		return r, rejectedClientError{err}
	}

	factor, limit := decodeMemoryMultiplier, c.listener.broker.RequestBytesMax()/decodeMemoryMultiplier
	if r.key == kmsg.Produce {
		factor, limit = 1, largeProduceBytesMax
	}
	if size < correlationIDBytes || size > limit {
		return r, fmt.Errorf("invalid %s request of %d bytes: the size must be between %d and %d bytes",
			r.key.Name(), size, correlationIDBytes, limit)
	}

	if r.key == kmsg.Produce && size > min(raftcore.OrdinaryEntryBytesMax, c.listener.broker.RequestBytesMax()) {
		r.unreadBytes = size
		return r, nil
	}

	r.body, r.reservedBytes, err = c.allocateBody(ctx, r.key, size, size*factor)
	if err != nil {
		return r, err
	}

	return r, c.readBody(r.body)
}

// allocateBody reserves at least reserveBytes in the node's request buffer, and returns a buffer
// for a request of the given size. A pooled buffer is not zeroed, and all its capacity is reserved.
func (c *conn) allocateBody(
	ctx context.Context, key kmsg.Key, size, reserveBytes int,
) (body []byte, reservedBytes int, err error) {
	capacity := packing.BufferCapacity(size)
	isPooled := key == kmsg.Produce && capacity <= min(pooledProduceBytesMax, c.listener.broker.RequestBytesMax())
	if isPooled {
		reserveBytes = capacity
	}

	if err := c.requestBuffer.Take(ctx, reserveBytes); err != nil {
		return nil, 0, err
	}
	if !isPooled {
		return make([]byte, size), reserveBytes, nil
	}

	c.pooledProduceBody = packing.BufferPool().Get(size)
	return (*c.pooledProduceBody)[:size:size], reserveBytes, nil
}

// takeProduceBody returns a function that returns the buffer of the current Produce request to its
// pool, or nil if the buffer is not pooled.
func (c *conn) takeProduceBody() (release func()) {
	body := c.pooledProduceBody
	if body == nil {
		return nil
	}

	c.pooledProduceBody = nil
	return func() { packing.BufferPool().Put(body) }
}

// detectNonKafkaProtocol returns a descriptive error if the first bytes look like TLS or a text
// protocol such as HTTP. Without this check, the node would log a misleading error about the
// request size or API key.
func detectNonKafkaProtocol(prefix [requestPrefixBytes]byte) error {
	switch {
	case prefix[0] == 0x16 && prefix[1] == 3: // a TLS handshake record of any version
		return errors.New("the client uses TLS on a plaintext listener: start the node with --client-tls-cert, " +
			"check --kafka-tls, or set security.protocol=PLAINTEXT in the client")
	case !bytes.ContainsFunc(prefix[:4], func(r rune) bool { return r < ' ' || r > '~' }):
		return fmt.Errorf("the client does not use the Kafka protocol: its first bytes were %q", prefix[:])
	}
	return nil
}

// readSizeAndAPIKey waits for the next request and reads its first bytes into b. While no data
// arrives, it goes through three stages:
//
//  1. After responderIdleTimeout, it lets the goroutine that writes responses exit.
//  2. After a further stuckclient.SilentClientTimeout, it reports the silence to
//     stuckClientObserver. The client may be unable to reach the advertised addresses.
//  3. After a further idleTimeout, it fails.
func (c *conn) readSizeAndAPIKey(b []byte) error {
	n, err := c.readWithTimeout(b, responderIdleTimeout)
	b = b[n:]
	if errors.Is(err, os.ErrDeadlineExceeded) {
		c.markIdle()
		n, err = c.readWithTimeout(b, stuckclient.SilentClientTimeout)
		b = b[n:]
	}

	if errors.Is(err, os.ErrDeadlineExceeded) {
		c.stuckClientObserver.ObserveSilence()
		_, err = c.readWithTimeout(b, idleTimeout)
	}
	return err
}

// readWithTimeout fills b within the timeout and returns the number of bytes read.
func (c *conn) readWithTimeout(b []byte, timeout time.Duration) (int, error) {
	if c.reader.Buffered() < len(b) {
		if err := c.SetReadDeadline(time.Now().Add(timeout)); err != nil {
			return 0, err
		}
	}
	return io.ReadFull(c.reader, b)
}

// startRequest decodes a request and starts its handler, without blocking. The response is built
// later, by the buildResponse function of the result.
func (c *conn) startRequest(r rawRequest) (p pendingRequest, err error) {
	p.reservedBytes = r.reservedBytes
	p.headerlessSASL = r.headerlessSASL
	p.version = r.version
	startedAt := time.Now()
	defer func() {
		p.callerCtx = c.authSession.callerCtx
		p.closeAfterResponse = c.authSession.sasl.err != nil
		p.usage = c.beginRequestUsage(r.key, requestPrefixBytes+len(r.body), startedAt)
	}()

	if r.headerlessSASL {
		p.buildResponse = c.authSession.authenticate(r.body)
		return p, nil
	}

	p.correlationID = int32(binary.BigEndian.Uint32(r.body))
	if r.version < r.minVersion || r.version > r.maxVersion {
		if r.key != kmsg.ApiVersions {
			return p, unsupportedVersionError(&r)
		}

		// The client's ApiVersions version is unsupported. Respond in version 0, which every client
		// can decode.
		p.version, p.buildResponse =
			0, r.apiSpec.startRequest(c.authSession.callerCtx, c, &kmsg.ApiVersionsRequest{Version: -1})
		return p, nil
	}

	c.listener.server.Counters.countRequest(r.key)
	req := kmsg.RequestForKey(r.key.Int16())
	req.SetVersion(r.version)
	clientID, err := decodeRequest(req, r.body[correlationIDBytes:])
	if err != nil {
		return p, fmt.Errorf("cannot decode %s request version %d: %w", r.key.Name(), r.version, err)
	}
	if retained, waits := waitingRequestBytes(req, len(r.body)); waits && retained < p.reservedBytes {
		c.requestBuffer.Give(p.reservedBytes - retained)
		p.reservedBytes = retained
	}

	c.identifyClient(clientID, req)
	c.stuckClientObserver.ObserveRequest(req, c.clientID)
	p.flexibleHeader = req.IsFlexible() && r.key != kmsg.ApiVersions
	p.buildResponse = r.apiSpec.startRequest(c.authSession.callerCtx, c, req)
	return p, nil
}

func unsupportedVersionError(r *rawRequest) error {
	return fmt.Errorf("unsupported %s version %d: the supported versions are %d to %d",
		r.key.Name(), r.version, r.minVersion, r.maxVersion)
}

// waitingRequestBytes returns how much memory a decoded request occupies while it waits for records
// or for other consumer group members. waits is false for request types that never wait.
//
// The connection reserves the worst-case size to decode a request, and a waiting request must give
// up the excess. Otherwise the waiting members of one consumer group could fill the node's request
// buffer. The node could then not read the JoinGroup request that they all wait for.
func waitingRequestBytes(req kmsg.Request, encodedBytes int) (retained int, waits bool) {
	items := 0
	// count estimates the memory of one struct in the request, in array elements. The struct counts
	// as one. Each of its tagged fields counts as two, because tagged fields are decoded into a
	// map, which needs more memory.
	count := func(tags *kmsg.Tags) { items += 1 + 2*tags.Len() }

	switch req := req.(type) {
	case *kmsg.JoinGroupRequest:
		count(&req.UnknownTags)
		for i := range req.Protocols {
			count(&req.Protocols[i].UnknownTags)
		}
	case *kmsg.SyncGroupRequest:
		count(&req.UnknownTags)
		for i := range req.GroupAssignment {
			count(&req.GroupAssignment[i].UnknownTags)
		}
	case *kmsg.FetchRequest:
		count(&req.UnknownTags)
		count(&req.ReplicaState.UnknownTags)
		for i := range req.Topics {
			count(&req.Topics[i].UnknownTags)
			for j := range req.Topics[i].Partitions {
				count(&req.Topics[i].Partitions[j].UnknownTags)
			}
		}

		for i := range req.ForgottenTopics {
			count(&req.ForgottenTopics[i].UnknownTags)
		}
	case *kmsg.ShareFetchRequest:
		count(&req.UnknownTags)
		for _, t := range req.Topics {
			count(&t.UnknownTags)
			for _, p := range t.Partitions {
				count(&p.UnknownTags)
				for _, b := range p.AcknowledgementBatches {
					count(&b.UnknownTags)
					items += len(b.AcknowledgeTypes) / acknowledgeTypesPerElement
				}
			}
		}

		for i := range req.ForgottenTopicsData {
			count(&req.ForgottenTopicsData[i].UnknownTags)
		}
	default:
		return 0, false
	}

	// Count the encoded size twice. The encoded request stays in memory because decoded byte slices
	// point into it, and decoded strings and integer arrays are additional copies.
	return 2*encodedBytes + items*waitingRequestElementBytes, true
}

// readSASLMessage reads a size-prefixed SASL message that has no Kafka header, as clients send
// after SaslHandshake version 0.
func (c *conn) readSASLMessage(ctx context.Context) (r rawRequest, err error) {
	r.headerlessSASL, r.key = true, kmsg.SASLAuthenticate
	var prefix [4]byte
	if _, err := c.readWithTimeout(prefix[:], saslMessageTimeout); err != nil {
		return r, err
	}

	size := int(binary.BigEndian.Uint32(prefix[:]))
	if size > saslMessageBytesMax {
		return r, fmt.Errorf("SASL message of %d bytes exceeds the limit of %d bytes", size, saslMessageBytesMax)
	}

	r.reservedBytes = size
	if err := c.requestBuffer.Take(ctx, r.reservedBytes); err != nil {
		return r, err
	}

	r.body = make([]byte, size)
	_, err = c.readWithTimeout(r.body, saslMessageTimeout)
	return r, err
}

// sendSASLMessage writes a SASL response without a Kafka header. That format cannot carry an error,
// so nothing is written after a failure.
func (c *conn) sendSASLMessage(resp *kmsg.SASLAuthenticateResponse) error {
	if resp.ErrorCode != 0 {
		return nil
	}
	_, err := c.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(resp.SASLAuthBytes))),
		resp.SASLAuthBytes...))
	return err
}

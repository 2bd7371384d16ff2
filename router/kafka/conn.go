package kafka

import (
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
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/broker"
	"github.com/multiraftd/multiraftd/router/outgoing"
	"github.com/multiraftd/multiraftd/transport/guard"
)

// Limits of requests. The largest one is half of what all may hold: broker.Direct knows it.
const (
	prefixBytes = 8 // of a request: its size, kind and version
	idBytes     = 4 // the correlation id, which follows
	// unpackedFactor is how many times its size a request may take once it is unpacked, unless records are most of it.
	unpackedFactor = 32
	pendingMax     = 64               // requests of one connection that have begun and not been answered
	idleTimeout    = 10 * time.Minute // between two requests; Kafka's default
	restTime       = time.Second      // without a request, after which a connection has one goroutine
	uploadTimeout  = 10 * time.Second // for a request, and a second more for each uploadRate
	uploadRate     = 1 << 20
)

// conn is one client's connection. Its embedded net.Conn is read by one goroutine and written by another, which ends when
// nothing comes for a while: most connections are at rest, and a goroutine costs more than all else of them.
type conn struct {
	net.Conn
	early    []byte // what has been read of it before
	listener *listener
	in, out  broker.Share
	session  session
	client   string // what it calls itself, in the request that begins
	steps    steps
	// throttled is until when no request is read because of the produce quota; zero = not.
	throttled time.Time
	// answering is what the answer under way has taken of out.
	answering int
	answerer  sync.WaitGroup

	mu      sync.Mutex // guards what follows
	turn    sync.Cond  // to go on: there is room in pending, or something
	pending []pending
	answers bool      // answerer has one
	rests   bool      // nothing has come for restTime
	muted   time.Time // until when no request is read, since the user is over its quota
}

// pending is a request that has begun.
type pending struct {
	id       int32
	version  int16
	flexible bool // the answer's header has tags
	bare     bool // it is a step of a log-in, and has no header
	last     bool // the connection ends after it
	as       context.Context
	answer   answer
	held     int // of conn.in
}

func newConn(l *listener, c net.Conn, early []byte) *conn {
	_, encrypted := c.(*tls.Conn)
	k := &conn{Conn: c, early: early, listener: l, session: session{server: l.server, encrypted: encrypted, user: callerOn(c)}, steps: steps{since: time.Now()}}
	k.turn.L = &k.mu
	return k
}

// run serves the connection until it ends; an error says what was wrong with the client.
func (c *conn) run(ctx context.Context, cancel context.CancelFunc) error {
	c.in, c.out = c.listener.broker.Inflow(ctx), c.listener.broker.Outflow(ctx)
	defer c.in.Close()
	defer c.out.Close()
	defer c.listener.server.logins.leave(&c.session)
	c.session.as, c.session.end = access.With(ctx, c.session.user), cancel
	err := c.readAll(ctx)
	cancel() // a Fetch may wait for records
	c.rest()
	c.answerer.Wait()
	if c.steps.works {
		c.listener.watcher.arrivals.leave(c.steps.who)
	}
	return err
}

// readAll begins the requests that come. Each has entered the broker; who answers it ends that.
func (c *conn) readAll(ctx context.Context) error {
	for {
		r, err := c.next(ctx)
		if err != nil {
			return unlessGone(ctx, err)
		}
		if c.listener.broker.Enter() != nil {
			return nil // the node stops: the client finds another one
		}
		p, err := c.begin(r)
		if err != nil {
			c.listener.broker.Exit()
			return err
		}
		if c.push(p) {
			c.answerer.Go(c.answerAll)
		}
		if p.last {
			<-ctx.Done() // who answers ends it
			return c.session.proof.failed
		}
	}
}

// push leaves a request to who answers, and says whether there is nobody. It waits while too many have not been answered.
func (c *conn) push(p pending) (alone bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for len(c.pending) >= pendingMax {
		c.turn.Wait()
	}
	c.pending = append(c.pending, p)
	c.turn.Signal()
	alone, c.answers, c.rests = !c.answers, true, false
	return alone
}

// pop returns the request that is to be answered next, and waits for one, unless the connection is at rest.
func (c *conn) pop() (p pending, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for len(c.pending) == 0 {
		if c.rests {
			c.pending, c.answers = nil, false
			return p, false
		}
		c.turn.Wait()
	}
	p, c.pending[0] = c.pending[0], p
	c.pending = c.pending[1:]
	c.turn.Signal()
	return p, true
}

// rest ends who answers, when all is answered.
func (c *conn) rest() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.rests = true
	c.turn.Signal()
}

// answerAll answers until the connection is at rest.
func (c *conn) answerAll() {
	for p, ok := c.pop(); ok; p, ok = c.pop() {
		if err := c.reply(p.as, p); err != nil || p.last {
			c.session.end()
		}
		c.listener.broker.Exit()
	}
}

// unlessGone is nil where a connection has ended as connections do.
func unlessGone(ctx context.Context, err error) error {
	if ctx.Err() != nil || errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, net.ErrClosed) {
		return nil
	}
	return err
}

// request is one as it came.
type request struct {
	offer
	version int16
	bare    bool   // it is a step of a log-in, without a header
	body    []byte // from the correlation id on
	held    int    // of conn.in
}

// next reads a request.
func (c *conn) next(ctx context.Context) (r request, err error) {
	if c.session.proof.bare {
		return c.nextToken(ctx)
	}
	var prefix [prefixBytes]byte
	if err := c.awaitRequest(ctx, prefix[:]); err != nil {
		return r, err
	}
	if err := c.awaitVoice(ctx); err != nil {
		return r, err
	}
	size, key := int(int32(binary.BigEndian.Uint32(prefix[:])))-(prefixBytes-4), int16(binary.BigEndian.Uint16(prefix[4:]))
	r.version = int16(binary.BigEndian.Uint16(prefix[6:]))
	if err := foreign(prefix); err != nil {
		return r, err
	}
	var ok bool
	if r.offer, ok = c.listener.offers.find(key); !ok {
		return r, fmt.Errorf("unsupported API key %d (%s)", key, kmsg.NameForKey(key))
	}
	factor := unpackedFactor
	if r.key == kmsg.Produce {
		factor = 1
	}
	if most := c.listener.broker.RequestBytesMax() / factor; size < idBytes || size > most {
		return r, fmt.Errorf("invalid %s request of %d bytes: the size must be between %d and %d bytes", r.key.Name(), size, idBytes, most)
	}
	r.held = size * factor
	if err := c.in.Take(ctx, r.held); err != nil {
		return r, err
	}
	r.body = make([]byte, size)
	_, err = c.read(r.body, uploadTimeout+time.Duration(size/uploadRate)*time.Second)
	return r, err
}

// foreign says what a client speaks that does not speak Kafka's protocol. Taken for one of that, what it sends would be the size of a
// request that is above every limit, and may well be of a kind that is served.
func foreign(prefix [prefixBytes]byte) error {
	switch {
	case prefix[0] == 0x16 && prefix[1] == 3: // a handshake record of any version
		return errors.New("the client uses TLS on a plaintext listener: start the node with --client-tls-cert, or set security.protocol=PLAINTEXT in the client")
	case !bytes.ContainsFunc(prefix[:4], func(r rune) bool { return r < ' ' || r > '~' }):
		return fmt.Errorf("the client does not use the Kafka protocol: its first bytes were %q", prefix[:])
	}
	return nil
}

// awaitRequest reads how a request begins. Until one does the connection goes to rest, and its client may turn out to be lost.
func (c *conn) awaitRequest(ctx context.Context, b []byte) error {
	n, err := c.read(b, restTime)
	b = b[n:]
	if errors.Is(err, os.ErrDeadlineExceeded) {
		c.rest()
		n, err = c.read(b, silenceMax)
		b = b[n:]
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		c.listener.watcher.miss(ctx, c)
		_, err = c.read(b, idleTimeout)
	}
	return err
}

// read fills b, and returns how much of it.
func (c *conn) read(b []byte, patience time.Duration) (int, error) {
	if err := c.SetReadDeadline(time.Now().Add(patience)); err != nil {
		return 0, err
	}
	n := copy(b, c.early)
	c.early = c.early[n:]
	more, err := io.ReadFull(c.Conn, b[n:])
	return n + more, err
}

// begin unpacks a request and begins it.
func (c *conn) begin(r request) (p pending, err error) {
	p.as, p.held, p.bare, p.version = c.session.as, r.held, r.bare, r.version
	defer func() { p.last = c.session.proof.failed != nil }()
	if r.bare {
		p.answer = c.session.take(c.session.as, r.body)
		return p, nil
	}
	p.id = int32(binary.BigEndian.Uint32(r.body))
	if r.version < r.min || r.version > r.max {
		if r.key != kmsg.ApiVersions {
			return p, fmt.Errorf("unsupported %s version %d: the supported versions are %d to %d", r.key.Name(), r.version, r.min, r.max)
		}
		p.version, p.answer = 0, r.offer.begin(c.session.as, c, &kmsg.ApiVersionsRequest{Version: -1}) // in version 0, which every client reads
		return p, nil
	}
	c.listener.server.Counters.request(r.key)
	req := kmsg.RequestForKey(r.key.Int16())
	req.SetVersion(r.version)
	if c.client, err = unpack(req, r.body[idBytes:]); err != nil {
		return p, fmt.Errorf("cannot decode %s request version %d: %w", r.key.Name(), r.version, err)
	}
	c.listener.watcher.watch(c.session.as, c, req, len(r.body))
	p.flexible = req.IsFlexible() && r.key != kmsg.ApiVersions
	p.answer = r.offer.begin(c.session.as, c, req)
	return p, nil
}

// reserve makes room for an answer. reply gives it back.
func (c *conn) reserve(ctx context.Context, bytes int) error {
	bytes = min(bytes, fetchBytesMax)
	if err := c.out.Take(ctx, bytes); err != nil {
		return err
	}
	c.answering += bytes
	return nil
}

// reply answers a request.
func (c *conn) reply(ctx context.Context, p pending) error {
	resp := p.answer(ctx)
	c.in.Give(p.held)
	defer func() {
		c.out.Give(c.answering)
		c.answering = 0
	}()
	if resp == nil || ctx.Err() != nil {
		return ctx.Err()
	}
	c.listener.server.Counters.answered(resp)
	resp.SetVersion(p.version)
	if p.last {
		defer wait(ctx, farewellTime)
	}
	if p.bare {
		return c.sendToken(resp.(*kmsg.SASLAuthenticateResponse))
	}
	return c.send(p, resp)
}

func wait(ctx context.Context, d time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, d)
	defer cancel()
	<-ctx.Done()
}

// send writes an answer. What a Fetch has read goes out from where it was read to.
func (c *conn) send(p pending, resp kmsg.Response) error {
	records, _ := resp.(*fetchedRecords)
	m := outgoing.NewMessage(records.batches())
	defer m.Release()
	m.Own = binary.BigEndian.AppendUint32(append(m.Own, 0, 0, 0, 0), uint32(p.id))
	if p.flexible {
		m.Own = append(m.Own, 0) // no tags
	}
	if records != nil {
		defer records.release()
		records.addTo(m)
	} else {
		m.Own = resp.AppendTo(m.Own)
	}
	binary.BigEndian.PutUint32(m.Own, uint32(m.Len()-4))
	return c.out.During(func() error { return guard.WriteBuffers(c.Conn, m.Buffers()) })
}

// nextToken reads a step of a log-in that comes without Kafka's header.
func (c *conn) nextToken(ctx context.Context) (r request, err error) {
	r.bare = true
	var prefix [4]byte
	if _, err := c.read(prefix[:], tokenTimeout); err != nil {
		return r, err
	}
	size := int(binary.BigEndian.Uint32(prefix[:]))
	if size > tokenBytesMax {
		return r, fmt.Errorf("SASL message of %d bytes exceeds the limit of %d bytes", size, tokenBytesMax)
	}
	r.held = size
	if err := c.in.Take(ctx, r.held); err != nil {
		return r, err
	}
	r.body = make([]byte, size)
	_, err = c.read(r.body, tokenTimeout)
	return r, err
}

// sendToken answers such a step. That it has failed can't be said there.
func (c *conn) sendToken(resp *kmsg.SASLAuthenticateResponse) error {
	if resp.ErrorCode != 0 {
		return nil
	}
	_, err := c.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(resp.SASLAuthBytes))), resp.SASLAuthBytes...))
	return err
}

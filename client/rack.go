package client

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

const (
	// After a failed redirect to another replica, a Reader asks the nodes not to redirect it again
	// for a while. That delay starts at redirectDelayMin and doubles up to redirectDelayMax.
	redirectDelayMin = 5 * time.Second
	redirectDelayMax = time.Minute
	// consecutiveRedirectsMax is the longest useful chain of redirects: from a follower in another
	// rack to the leader, and from there to the nearest replica. A longer chain means that the
	// nodes disagree about which replica should serve the read.
	consecutiveRedirectsMax = 2

	probeInterval = time.Second     // time between the health checks of a node that serves reads
	probeTimeout  = 3 * time.Second // a node that takes longer to respond counts as unreachable
)

// OpenInRack is like [Open] for a program that runs in the given rack or availability zone, like
// Kafka's client.rack. The Client's Readers and Consumers read each partition from an up-to-date
// replica in that rack, and from the leader while there is no such replica. They return the same
// records as without a rack. Producers always send to the leader.
//
// The rack has no effect if it is empty, or before cluster version 8. If no node is in the rack, the
// Client logs one warning to Config.Logger.
func OpenInRack(cfg Config, rack string) (*Client, error) {
	if !utf8.ValidString(rack) {
		return nil, fmt.Errorf("client: rack %q is not valid UTF-8", rack)
	}
	c, err := Open(cfg)
	if err != nil {
		return nil, err
	}
	c.rack = rack
	return c, nil
}

// warnIfRackUnknown logs a warning, once per Client, if none of the nodes is in the Client's rack.
func (c *Client) warnIfRackUnknown(nodes []*multiraftv1.NodeAddress) {
	if c.rack == "" {
		return
	}
	var racks []string
	for _, n := range nodes {
		if n.GetRack() != "" {
			racks = append(racks, n.GetRack())
		}
	}
	if slices.Contains(racks, c.rack) || c.unknownRackLogged.Swap(true) {
		return
	}
	if len(racks) == 0 {
		c.cfg.Logger.Warn("multiraftd: the nodes have no racks or run an older release; reading from the partition leaders", "rack", c.rack)
		return
	}
	slices.Sort(racks)
	c.cfg.Logger.Warn("multiraftd: no node is in this rack; reading from the partition leaders", "rack", c.rack, "known", strings.Join(slices.Compact(racks), " "))
}

// redirectState tracks the redirects of one Reader. A redirect is a node's instruction to read from
// another replica, normally one in the client's rack.
//
// The nodes choose that replica, because only the leader knows which followers are up to date. Only
// the client knows which replicas it can reach, so the Reader decides how soon it accepts the next
// redirect.
type redirectState struct {
	// receivedRedirect is the replica to which the current stream's node has redirected the Reader,
	// or nil. The Reader waits for the node to end the stream before it follows the redirect. It
	// does not cancel the stream, because nodes limit the rate at which a host may cancel calls.
	receivedRedirect *multiraftv1.NodeAddress
	// target is the replica that the current or next stream reads from because of a redirect, or
	// nil.
	target               *multiraftv1.NodeAddress
	followedAt           time.Time // when target was set
	consecutiveRedirects int       // number of redirects since the last response with records
	redirectBackoff      time.Duration
	backoffUntil         time.Time // the Reader accepts no redirect before this time
}

// followRedirect accepts a redirect: the next read stream goes to node. After too many consecutive
// redirects, it postpones further ones.
func (s *redirectState) followRedirect(node *multiraftv1.NodeAddress, now time.Time) {
	s.target, s.followedAt = node, now
	if s.consecutiveRedirects++; s.consecutiveRedirects > consecutiveRedirectsMax {
		s.postponeRedirects(now)
	}
}

// abandonTarget stops using the replica that the Reader was redirected to, after the stream from
// that replica has failed. It also postpones further redirects.
func (s *redirectState) abandonTarget(now time.Time) {
	if now.Sub(s.followedAt) >= redirectDelayMax {
		s.redirectBackoff = 0 // the target worked for a while, so reset the backoff
	}
	s.target = nil
	s.postponeRedirects(now)
}

func (s *redirectState) postponeRedirects(now time.Time) {
	s.redirectBackoff = min(max(2*s.redirectBackoff, redirectDelayMin), redirectDelayMax)
	s.backoffUntil, s.consecutiveRedirects = now.Add(s.redirectBackoff), 0
}

// remainingDelayMillis returns for how much longer the Reader does not want to be redirected. The
// value is sent in ReadRequest.redirect_after_ms.
func (s *redirectState) remainingDelayMillis(now time.Time) uint32 {
	return uint32(max(s.backoffUntil.Sub(now), 0).Milliseconds())
}

// handleRedirect chooses the next node after a read stream has ended with e. It handles two cases:
// the stream's node has redirected the Reader to another replica (received is not nil), or the
// stream itself was the result of a redirect. In any other case it returns false.
//
// An error from a replica that the Reader was redirected to does not count as a failure of the
// read. The Reader goes back to the leader, which returns the same error unless it was specific to
// that replica.
func (r *Reader) handleRedirect(received *multiraftv1.NodeAddress, e *Error, now time.Time) bool {
	switch s := &r.redirect; {
	case received != nil:
		if s.target != nil {
			// R.leader is the node to fall back to. Use the node that has just sent the redirect.
			r.leader = s.target.GetNodeId()
		}
		r.client.addressBook.setAddr(received.GetNodeId(), received.GetClientAddr())
		s.followRedirect(received, now)
	case s.target != nil:
		s.abandonTarget(now)
		if e.Reason == "" {
			r.client.addressBook.markFailed(r.addr, now, e)
		}
	default:
		return false
	}
	return true
}

// nodeProber sends health checks to the nodes that serve read streams, and cancels the streams of a
// node that stops responding. On a stream alone, such a node looks like an idle partition, and
// gRPC's keepalive takes 13 seconds to detect it. All streams of a connection share one probe.
type nodeProber struct {
	interval, timeout time.Duration

	mu     sync.Mutex
	probes map[*grpc.ClientConn]*nodeProbe
}

type nodeProbe struct {
	// Canceled when the node is unreachable, or when no read stream uses the probe any more.
	ctx         context.Context
	cancel      context.CancelFunc
	streamCount int
}

// watch calls cancelStream if the node at conn stops responding before streamCtx ends.
func (p *nodeProber) watch(streamCtx context.Context, conn *grpc.ClientConn, cancelStream func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	probe := p.probes[conn]
	if probe == nil || probe.ctx.Err() != nil {
		probe = &nodeProbe{}
		probe.ctx, probe.cancel = context.WithCancel(context.Background())
		p.probes[conn] = probe
		go p.run(probe, conn)
	}
	probe.streamCount++
	stop := context.AfterFunc(probe.ctx, cancelStream)
	context.AfterFunc(streamCtx, func() {
		stop()
		p.mu.Lock()
		defer p.mu.Unlock()
		if probe.streamCount--; probe.streamCount == 0 {
			probe.cancel()
		}
	})
}

// run sends health checks until one times out or the probe is canceled.
func (p *nodeProber) run(probe *nodeProbe, conn *grpc.ClientConn) {
	defer probe.cancel()
	for sleep(probe.ctx, p.interval) == nil {
		ctx, cancel := context.WithTimeout(probe.ctx, p.timeout)
		var sentTo peer.Peer
		_, err := healthv1.NewHealthClient(conn).Check(ctx, &healthv1.HealthCheckRequest{}, grpc.Peer(&sentTo))
		cancel()
		// Stop only if a check was sent and then timed out. Any other error either came from the
		// node or has already ended the read streams. An unsent check proves nothing: it was only
		// waiting for the connection's limit on concurrent calls.
		if status.Code(err) == codes.DeadlineExceeded && sentTo.Addr != nil {
			return
		}
	}
}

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
	// After a redirect has failed, a Reader asks not to be redirected for a delay that doubles from
	// redirectDelayMin to redirectDelayMax.
	redirectDelayMin = 5 * time.Second
	redirectDelayMax = time.Minute
	// redirectsInRowMax is the longest useful chain of redirects: from a follower in another rack to
	// the leader, and from there to the nearest replica. A longer chain means that the nodes disagree.
	redirectsInRowMax = 2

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

// redirectState tracks the redirects of one Reader. The nodes choose the nearest replica, because
// only the leader knows which followers are up to date. The Reader only decides how soon it accepts
// the next redirect, because the nodes do not know which replicas the client can reach.
type redirectState struct {
	// received is the redirect in the current stream, or nil. The Reader follows it once the node has
	// ended the stream, because nodes limit the rate at which a host may cancel calls.
	received *multiraftv1.NodeAddress
	// target is the redirect that the current or next stream follows, or nil.
	target     *multiraftv1.NodeAddress
	followedAt time.Time // when target was set
	inRow      int       // redirects since the last response with records
	delay      time.Duration
	notBefore  time.Time // end of the delay
}

// follow makes node the target of the next stream.
func (s *redirectState) follow(node *multiraftv1.NodeAddress, now time.Time) {
	s.target, s.followedAt = node, now
	if s.inRow++; s.inRow > redirectsInRowMax {
		s.postponeRedirects(now)
	}
}

// abandonTarget gives up the target after its stream has failed.
func (s *redirectState) abandonTarget(now time.Time) {
	if now.Sub(s.followedAt) >= redirectDelayMax {
		s.delay = 0 // the target worked for a while, so reset the backoff
	}
	s.target = nil
	s.postponeRedirects(now)
}

func (s *redirectState) postponeRedirects(now time.Time) {
	s.delay = min(max(2*s.delay, redirectDelayMin), redirectDelayMax)
	s.notBefore, s.inRow = now.Add(s.delay), 0
}

// remainingDelayMillis returns the value for ReadRequest.redirect_after_ms.
func (s *redirectState) remainingDelayMillis(now time.Time) uint32 {
	return uint32(max(s.notBefore.Sub(now), 0).Milliseconds())
}

// handleRedirect chooses the next node after a stream has ended with e, if the stream contained a
// redirect or followed one. It returns false otherwise.
//
// No error of a redirect's target counts as a failure of the read. The Reader returns to the leader,
// which reports the error again if it is not specific to the target.
func (r *Reader) handleRedirect(received *multiraftv1.NodeAddress, e *Error, now time.Time) bool {
	switch s := &r.redirect; {
	case received != nil:
		if s.target != nil {
			r.leader = s.target.GetNodeId() // the node that has just sent the redirect
		}
		r.client.addressBook.setAddr(received.GetNodeId(), received.GetClientAddr())
		s.follow(received, now)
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

// nodeProber ends the read streams from a node that has stopped responding. A stream alone cannot
// distinguish such a node from an idle partition, and gRPC's keepalive takes 13 seconds to do so.
// There is one probe per connection, however many streams use the connection.
type nodeProber struct {
	interval, timeout time.Duration

	mu     sync.Mutex
	probes map[*grpc.ClientConn]*nodeProbe
}

type nodeProbe struct {
	ctx     context.Context // canceled when the node is unreachable, or has no streams left
	cancel  context.CancelFunc
	streams int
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
	probe.streams++
	stop := context.AfterFunc(probe.ctx, cancelStream)
	context.AfterFunc(streamCtx, func() {
		stop()
		p.mu.Lock()
		defer p.mu.Unlock()
		if probe.streams--; probe.streams == 0 {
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
		// Any other error is a response, or has also ended the streams. A check that was never sent
		// was waiting for the connection's limit on concurrent calls.
		if status.Code(err) == codes.DeadlineExceeded && sentTo.Addr != nil {
			return
		}
	}
}

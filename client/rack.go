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

	"github.com/multiraftd/multiraftd/internal/async"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

const (
	// After a failed redirect to another replica, a Reader asks the nodes not to redirect it again
	// for a while. That delay starts at redirectDelayMin and doubles up to redirectDelayMax.
	redirectDelayMin = 5 * time.Second
	redirectDelayMax = time.Minute
	// consecutiveRedirectsMax is how many redirects in a row a Reader expects at most. The first
	// leads from a follower in another rack to the leader, and the second from the leader to the
	// nearest replica. More redirects mean that the nodes disagree about which replica should serve
	// the read.
	consecutiveRedirectsMax = 2

	healthCheckInterval = time.Second     // time between health checks of a node that the Client reads from
	healthCheckTimeout  = 3 * time.Second // a node that takes longer to respond counts as unreachable
)

// OpenInRack is like [Open], for a program that runs in the given rack or availability zone. It
// corresponds to Kafka's client.rack. The Client's Readers and Consumers read each partition from
// an up-to-date replica in that rack. While there is no such replica, they read from the leader.
// They return the same records as without a rack. Producers always send to the leader.
//
// The rack has no effect if it is empty. If no node is in the rack, the Client logs one warning
// to Config.Logger.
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

	if slices.Contains(racks, c.rack) || c.hasLoggedUnknownRack.Swap(true) {
		return
	}

	if len(racks) == 0 {
		c.cfg.Logger.Warn("multiraftd: the nodes have no racks; reading from the partition leaders", "rack", c.rack)
		return
	}

	slices.Sort(racks)
	c.cfg.Logger.Warn("multiraftd: no node is in this rack; reading from the partition leaders",
		"rack", c.rack, "known", strings.Join(slices.Compact(racks), " "))
}

// readRedirectState tracks the redirects of one Reader. A redirect is a node's instruction to read
// from another replica, normally one in the client's rack.
//
// The nodes choose that replica, because only the leader knows which followers are up to date. Only
// the client knows which replicas it can reach, so the Reader decides how soon it accepts the next
// redirect.
type readRedirectState struct {
	// receivedRedirect is the replica to which the current node has redirected the Reader, or nil.
	// The Reader follows the redirect once that node has ended the stream. The Reader does not
	// cancel the stream itself, because nodes rate-limit the cancellations from each host.
	receivedRedirect *multiraftv1.NodeAddress
	// targetReplica is the replica to which the Reader has been redirected, and from which it reads
	// or is about to read. It is nil if no redirect is in effect.
	targetReplica        *multiraftv1.NodeAddress
	redirectedAt         time.Time // when the Reader followed the redirect to targetReplica
	consecutiveRedirects int       // number of redirects since the last response with records
	redirectBackoff      time.Duration
	backoffUntil         time.Time // the Reader accepts no redirect before this time
}

// followRedirect makes the Reader open its next stream on node, to which it has been redirected.
// After too many redirects in a row, the Reader declines further ones for a while.
func (s *readRedirectState) followRedirect(node *multiraftv1.NodeAddress, now time.Time) {
	s.targetReplica = node
	s.redirectedAt = now
	s.consecutiveRedirects++
	if s.consecutiveRedirects > consecutiveRedirectsMax {
		s.postponeRedirects(now)
	}
}

// abandonTargetReplica stops using the replica that the Reader was redirected to, after the stream
// from that replica has failed. It also postpones further redirects.
func (s *readRedirectState) abandonTargetReplica(now time.Time) {
	if now.Sub(s.redirectedAt) >= redirectDelayMax {
		s.redirectBackoff = 0 // the replica served reads for a long time, so reset the backoff
	}
	s.targetReplica = nil
	s.postponeRedirects(now)
}

func (s *readRedirectState) postponeRedirects(now time.Time) {
	s.redirectBackoff = min(max(2*s.redirectBackoff, redirectDelayMin), redirectDelayMax)
	s.backoffUntil = now.Add(s.redirectBackoff)
	s.consecutiveRedirects = 0
}

// remainingBackoffMillis returns for how many more milliseconds the Reader declines redirects to
// another replica. The Reader sends the value to the node in ReadRequest.redirect_after_ms.
func (s *readRedirectState) remainingBackoffMillis(now time.Time) uint32 {
	return uint32(max(s.backoffUntil.Sub(now), 0).Milliseconds())
}

// handleRedirect chooses the next node to read from after a read stream has ended with the error e.
// It returns false if no redirect was involved, and true in these cases:
//
//   - The node has redirected the Reader to another replica, given in received. The Reader follows
//     that redirect.
//   - A replica to which the Reader was redirected earlier has failed. The Reader goes back to the
//     leader, and does not count e as a failure of the read. If the problem is not specific to that
//     replica, the leader returns the same error.
func (r *Reader) handleRedirect(received *multiraftv1.NodeAddress, e *Error, now time.Time) bool {
	switch s := &r.redirect; {
	case received != nil:
		if s.targetReplica != nil {
			// The node that sent this redirect was itself the target of a redirect. Make it the
			// node to fall back to if the new target fails.
			r.leaderNodeID = s.targetReplica.GetNodeId()
		}
		r.client.addressBook.setNodeAddr(received.GetNodeId(), received.GetClientAddr())
		s.followRedirect(received, now)
	case s.targetReplica != nil:
		s.abandonTargetReplica(now)
		if e.Reason == "" {
			r.client.addressBook.markFailed(r.addr, now, e)
		}
	default:
		return false
	}
	return true
}

// nodeProber detects nodes that stop responding during a read. It sends health checks to the nodes
// that serve read streams, and cancels a node's streams if a check times out. Without health
// checks, an unresponsive node would look like an idle partition until gRPC's keepalive fails after
// 13 seconds. All streams of a connection share the same health checks.
type nodeProber struct {
	interval, timeout time.Duration

	mu     sync.Mutex
	probes map[*grpc.ClientConn]*nodeProbe
}

type nodeProbe struct {
	// ctx is canceled when the node fails a health check, or when the last read stream on the
	// connection has ended.
	ctx         context.Context
	cancel      context.CancelFunc
	streamCount int
}

// watchStream calls cancelStream if the node at conn stops responding before streamCtx ends.
func (p *nodeProber) watchStream(streamCtx context.Context, conn *grpc.ClientConn, cancelStream func()) {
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
		probe.streamCount--
		if probe.streamCount == 0 {
			probe.cancel()
		}
	})
}

// run sends health checks on conn until a check times out or probe.ctx ends. It then cancels probe,
// which cancels the read streams on conn.
func (p *nodeProber) run(probe *nodeProbe, conn *grpc.ClientConn) {
	defer probe.cancel()
	for async.Sleep(probe.ctx, p.interval) {
		ctx, cancel := context.WithTimeout(probe.ctx, p.timeout)
		var sentTo peer.Peer
		_, err := healthv1.NewHealthClient(conn).Check(ctx, &healthv1.HealthCheckRequest{}, grpc.Peer(&sentTo))
		cancel()

		// Give up on the node only if a health check was sent and then timed out. Other failures
		// need no action:
		//
		//   - If the node returned an error, it is responding.
		//   - If the connection broke, its read streams have already ended.
		//   - If the check timed out before it was sent, it was only queued behind other calls.
		if status.Code(err) == codes.DeadlineExceeded && sentTo.Addr != nil {
			return
		}
	}
}

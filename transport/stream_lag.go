package transport

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"syscall"
	"time"
)

// A link can accept connections and pings, and still not carry the data: it is too slow, or drops
// large packets. The stream then moves to a relay. No probe would show when such a link works again,
// so the direct link is retried after a growing delay.

const (
	// laggingAfterPings is the number of whole ping intervals after which a frame must have arrived.
	laggingAfterPings = 2

	// These delays are in ping intervals. The defaults are 30 s and 8 minutes.
	relayHoldPingsMin = 24
	relayHoldPingsMax = 384
)

// lagMeter compares the frames sent on a stream with those that the peer reports as received.
type lagMeter struct {
	framesSent atomic.Uint64 // including the one that is being sent
	// sentAtPing holds framesSent at the previous pings, the latest first.
	sentAtPing [laggingAfterPings]uint64
	lastPingAt time.Time
	// latePings is the number of whole ping intervals for which a frame has not arrived.
	latePings atomic.Int32
	lagged    chan struct{} // signaled at each ping that finds the stream lagging; capacity 1
}

// handlePing skips the pings that have piled up, for example during a pause of this process. If the
// network keeps up, late frames are waiting for a busy process, and the link is not at fault.
func (m *lagMeter) handlePing(framesReceived uint64, interval time.Duration, networkKeepsUp bool) {
	if time.Since(m.lastPingAt) < interval/2 {
		return
	}
	m.lastPingAt = time.Now()

	late, lateMax := 0, min(int(m.latePings.Load())+1, laggingAfterPings)
	for !networkKeepsUp && late < lateMax && framesReceived < m.sentAtPing[late] {
		late++
	}
	m.latePings.Store(int32(late))

	copy(m.sentAtPing[1:], m.sentAtPing[:])
	m.sentAtPing[0] = m.framesSent.Load()
	if m.isLagging() {
		signalWithoutBlocking(m.lagged)
	}
}

func (m *lagMeter) isLagging() bool { return m.latePings.Load() == laggingAfterPings }

// awaitFasterRelay returns errStreamLagging once the direct route r lags and a relay is fast, or nil when
// ctx ends. In an overloaded network, a relay would only add traffic.
func (p *peer) awaitFasterRelay(ctx context.Context, r *route) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-r.lag.lagged:
		}

		// The handshake waits behind the backlog of the stream to the relay.
		if relayed := p.findRelayedRoute(ctx, p.t.cfg.PingInterval/2); relayed != nil {
			relayed.close()
			return errStreamLagging
		}
	}
}

// relayHold is the time for which a peer's stream avoids the direct link.
type relayHold struct {
	until     time.Time
	pings     int  // length of the latest hold; 0 if there was none recently
	wasSilent bool // the previous stream was direct, and fell silent
}

func (h *relayHold) remaining() time.Duration { return time.Until(h.until) }

// handleStreamEnd starts a hold if a direct stream has lagged, or has fallen silent twice in short
// succession. TCP_USER_TIMEOUT can end a stuck stream one ping before it counts as lagging.
func (h *relayHold) handleStreamEnd(r *route, cause error, lasted, pingInterval time.Duration) {
	isDirect, isSilent := r.relay == 0, errors.Is(cause, ErrPeerSilent)
	isSilentAgain := isSilent && h.wasSilent && lasted < relayHoldPingsMin*pingInterval
	h.wasSilent = isDirect && isSilent
	if errors.Is(cause, errLinkRestored) {
		h.until = time.Time{}
	}
	if !isDirect {
		return
	}

	if lasted > relayHoldPingsMax*pingInterval {
		h.pings = 0
	}

	// gRPC keeps only the text of a socket's error.
	isStuck := r.lag.latePings.Load() > 0 && (isSilent || strings.Contains(cause.Error(), syscall.ETIMEDOUT.Error()))
	if isSilentAgain || isStuck || errors.Is(cause, errStreamLagging) {
		h.pings = min(max(2*h.pings, relayHoldPingsMin), relayHoldPingsMax)
		h.until = time.Now().Add(time.Duration(h.pings) * pingInterval)
	}
}

package transport

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
)

// The serving node of a stream sends a ping at every Config.PingInterval. The calling node replaces
// a stream on which the pings stop, and returns each ping in its next frame. Pings travel against
// the direction of the data, so a backlog delays the pong but does not make the stream look silent.

const (
	// silentAfterPings is the number of ping intervals without a message that end a stream.
	silentAfterPings = 2
	// userTimeoutPings sets TCP_USER_TIMEOUT, which also covers connections without pings.
	userTimeoutPings = 3
	// A round-trip time is the shortest of roundTripSampleCount samples, so that one pause does not count.
	roundTripSampleCount = 3
	// roundTripExpiryPings is the number of ping intervals for which a round-trip time stays valid.
	roundTripExpiryPings = 10
)

// clockMicros reads the clock of this node's pings. The result is never 0.
func (t *Transport) clockMicros() uint64 { return uint64(time.Since(t.startedAt).Microseconds()) + 1 }

// watchForSilence returns ErrPeerSilent once nothing has arrived on received for the given time. It
// returns nil when ctx ends.
func watchForSilence(ctx context.Context, received <-chan struct{}, limit time.Duration) error {
	// The wait has two parts. After a pause of this process, the second lets the reader catch up.
	grace := limit / 10
	timer := time.NewTimer(limit - grace)
	defer timer.Stop()

	for isOverdue := false; ; {
		select {
		case <-received:
			isOverdue = false
			timer.Reset(limit - grace)
		case <-timer.C:
			if isOverdue {
				return ErrPeerSilent
			}
			isOverdue = true
			timer.Reset(grace)
		case <-ctx.Done():
			return nil
		}
	}
}

// pingResponder holds the latest ping of one stream until a frame takes the pong.
type pingResponder struct{ pending atomic.Pointer[receivedPing] }

type receivedPing struct {
	micros uint64
	at     time.Time
}

func (r *pingResponder) receive(micros uint64) { r.pending.Store(&receivedPing{micros, time.Now()}) }

func (r *pingResponder) addPong(f *raftv1.Frame) {
	if ping := r.pending.Swap(nil); ping != nil {
		f.PongMicros = ping.micros + uint64(time.Since(ping.at).Microseconds())
	}
}

// roundTripMeter keeps the latest round-trip times on the streams from one peer.
type roundTripMeter struct {
	mu           sync.Mutex
	samples      []time.Duration
	lastSampleAt time.Time
}

func (m *roundTripMeter) add(sample, expiry time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()

	if time.Since(m.lastSampleAt) > expiry {
		m.samples = nil
	}
	m.samples = append(m.samples[max(0, len(m.samples)-roundTripSampleCount+1):], sample)
	m.lastSampleAt = time.Now()
}

// read returns 0 unless there are enough recent samples.
func (m *roundTripMeter) read(expiry time.Duration) time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()

	if len(m.samples) < roundTripSampleCount || time.Since(m.lastSampleAt) > expiry {
		return 0
	}
	return slices.Min(m.samples)
}

func (t *Transport) recordPong(node, pongMicros uint64) {
	if p := (*t.peers.Load())[node]; p != nil {
		now := t.clockMicros()
		p.roundTrips.add(time.Duration(now-min(now, pongMicros))*time.Microsecond,
			roundTripExpiryPings*t.cfg.PingInterval)
	}
}

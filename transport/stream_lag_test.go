package transport

import (
	"errors"
	"io"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/test/testkit"
)

func TestLagMeterIgnoresBusyProcesses(t *testing.T) {
	testkit.WithFakeClockUpTo(t, time.Hour, func(t *testing.T) {
		var m lagMeter
		m.framesSent.Store(1)
		for i, step := range []struct {
			after                time.Duration
			networkKeepsUp, want bool
		}{
			{0, false, false}, {0, false, false}, {0, false, false}, {pingInterval, false, false},
			{pingInterval, false, true}, {pingInterval, true, false},
		} {
			testkit.AdvanceClock(t, step.after)
			m.handlePing(0, pingInterval, step.networkKeepsUp)
			if got := m.isLagging(); got != step.want {
				t.Errorf("isLagging() after ping %d = %v, want %v", i, got, step.want)
			}
		}
	})
}

func TestRelayHoldStartsOnlyForStuckLinks(t *testing.T) {
	var h relayHold
	late, relayed := new(route), &route{relay: 3}
	late.lag.latePings.Store(1)

	for _, step := range []struct {
		name     string
		route    *route
		cause    error
		wantHold bool
	}{
		{"a restart of a busy peer", late, io.EOF, false},
		{"a silent stream", new(route), ErrPeerSilent, false},
		{"another silent stream", new(route), ErrPeerSilent, true},
		{"a restart of the relay", relayed, io.EOF, true},
		{"the return to the direct link", relayed, errLinkRestored, false},
		{"a stuck stream", late, errors.New("read tcp: connection timed out"), true},
	} {
		h.handleStreamEnd(step.route, step.cause, time.Second, pingInterval)
		if got := h.remaining() > 0; got != step.wantHold {
			t.Errorf("hold after %s = %v, want %v", step.name, got, step.wantHold)
		}
	}
}

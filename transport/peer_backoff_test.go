package transport

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/test/testkit"
)

func TestNeverConnectedPeersBackOffLonger(t *testing.T) {
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		var longest atomic.Uint64
		// The test observes the reconnect backoff through this stub for Config.Rand. The transport
		// computes its jitter by calling Rand with n set to half of the current backoff. The stub
		// records the largest n, and returns 0 so that the waits stay short.
		shortest := func(n uint64) uint64 {
			for before := longest.Load(); n > before && !longest.CompareAndSwap(before, n); before = longest.Load() {
			}
			return 0
		}

		n := newStartedNode(t, testIdentity(1, 1, "a"), Config{Rand: shortest})
		other := newStartedNode(t, testIdentity(2, 1, "b"), Config{})
		peers := map[uint64]string{2: other.Addr().String()}
		for node := range uint64(100) {
			peers[node+3] = testkit.ReserveAddr(t)
		}

		n.SetPeers(peers)
		testkit.Eventually(t, "node 2 is connected after a long backoff", func() bool {
			return n.Connected(2) && 2*time.Duration(longest.Load()) > retryBackoffMax
		})
		if most := (*n.peers.Load())[3].reconnectDelayMax(); most != 100*neverConnectedDialInterval {
			t.Errorf("reconnectDelayMax() for one of 100 never-connected peers = %v, want %v",
				most, 100*neverConnectedDialInterval)
		}
		if most := (*n.peers.Load())[2].reconnectDelayMax(); most != retryBackoffMax {
			t.Errorf("reconnectDelayMax() for a connected peer = %v, want %v", most, retryBackoffMax)
		}
	})
}

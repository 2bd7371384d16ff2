package transport

import (
	"testing"

	"github.com/multiraftd/multiraftd/test/testkit"
)

// withVersion returns id with the given supported cluster version.
func withVersion(id Identity, version uint32) Identity {
	id.SupportedClusterVersion = version
	return id
}

func TestRequireVersionDisconnectsOldBuild(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		a := newStartedNode(t, withVersion(testIdentity(1, 1, "a"), 3), Config{})
		b := newStartedNode(t, withVersion(testIdentity(2, 1, "b"), 2), Config{})
		addr := b.Addr().String()
		a.setOnlyPeer(2, addr)
		b.setOnlyPeer(1, a.Addr().String())
		a.Send(2, newEnvelope(typeAppend, 5, 1, 0))
		testkit.Eventually(t, "the nodes communicate", func() bool { return len(b.envelopes()) == 1 && b.Connected(1) })

		a.RequireClusterVersion(3)
		a.RequireClusterVersion(2) // must not lower the required version
		a.Send(2, newEnvelope(typeAppend, 5, 2, 0))
		testkit.Eventually(t, "the old build is refused and disconnected", func() bool {
			return a.Counters().RejectionCount(ErrPeerVersionTooOld) >= 2 && !a.Connected(2) && !b.Connected(1)
		})
		if got := len(b.envelopes()); got != 1 {
			t.Errorf("old build received %d envelopes, want only the 1 sent before RequireClusterVersion", got)
		}
		if err := b.Close(); err != nil {
			t.Fatal(err)
		}

		again := newStartedNode(t, withVersion(testIdentity(2, 2, "c"), 3), Config{Listener: listen(t, addr)})
		again.setOnlyPeer(1, a.Addr().String())
		testkit.Eventually(t, "both nodes are connected", func() bool { return a.Connected(2) && again.Connected(1) })
	})
}

package transport

import (
	"testing"

	"github.com/multiraftd/multiraftd/test/testkit"
)

func TestControlLossIsReportedPerPeer(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		a := newStartedNode(t, testIdentity(1, 1, "a"), Config{})
		b := newStartedNode(t, testIdentity(2, 1, "b"), Config{})
		c := newStartedNode(t, testIdentity(3, 1, "c"), Config{})
		wantLosses := func(stage string, want [2]bool) {
			t.Helper()
			if got := [2]bool{a.TakeControlLoss(2), a.TakeControlLoss(3)}; got != want {
				t.Errorf("TakeControlLoss() for nodes 2 and 3 %s = %v, want %v", stage, got, want)
			}
		}

		a.SetPeers(map[uint64]string{2: b.Addr().String(), 3: c.Addr().String()})
		testkit.Eventually(t, "both peers are connected", func() bool { return a.Connected(2) && a.Connected(3) })
		wantLosses("after connecting", [2]bool{true, true})
		wantLosses("without a loss", [2]bool{})

		a.SendControl(3, nil)
		wantLosses("after a dropped message", [2]bool{false, true})

		testkit.Must(t, b.Close())
		testkit.Eventually(t, "node 2 is disconnected", func() bool { return !a.Connected(2) })
		wantLosses("while node 2 is down", [2]bool{true, false})
	})
}

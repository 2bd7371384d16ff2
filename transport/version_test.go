package transport

import (
	"testing"

	"github.com/multiraftd/multiraftd/test/testkit"
)

// of is an identity whose build knows a version.
func of(id Identity, version uint32) Identity {
	id.Version = version
	return id
}

func TestWhoDoesNotKnowTheVersionInUseGetsNothingMoreUntilItDoes(t *testing.T) {
	a, b := started(t, of(identity(1, 1, "a"), 3), Config{}), started(t, of(identity(2, 1, "b"), 2), Config{})
	addr := b.Addr().String()
	a.peerAt(2, addr)
	b.peerAt(1, a.Addr().String())
	a.Send(2, message(typeAppend, 5, 1, 0))
	testkit.Eventually(t, "the nodes communicate", func() bool { return len(b.envelopes()) == 1 && b.Connected(1) })

	a.RequireVersion(3)
	a.RequireVersion(2) // it never falls
	a.Send(2, message(typeAppend, 5, 2, 0))
	testkit.Eventually(t, "the old build is refused and disconnected", func() bool { return a.Counters().Refused(ErrOldBuild) >= 2 && !a.Connected(2) && !b.Connected(1) })
	if got := len(b.envelopes()); got != 1 {
		t.Errorf("%d messages have arrived there", got)
	}
	if err := b.Close(); err != nil {
		t.Fatal(err)
	}
	again := started(t, of(identity(2, 2, "c"), 3), Config{Listener: listen(t, addr)})
	again.peerAt(1, a.Addr().String())
	testkit.Eventually(t, "both nodes are connected", func() bool { return a.Connected(2) && again.Connected(1) })
}

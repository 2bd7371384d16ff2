package transport

import (
	"io"
	"net"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/firewall"
)

// triangle has the connected nodes 1 to 3 with TLS, behind a firewall.
type triangle struct {
	firewall *firewall.Firewall
	ca       *testCA
	nodes    map[uint64]*testNode
	// clientListener is the client address of every node.
	clientListener net.Listener
}

func newTriangle(t *testing.T) *triangle {
	g := &triangle{firewall.New(t), newTestCA(t), map[uint64]*testNode{}, listen(t, testkit.ReserveAddr(t))}
	t.Cleanup(func() { testkit.Must(t, g.clientListener.Close()) })

	addrs := map[uint64]string{}
	for id := uint64(1); id <= 3; id++ {
		addrs[id] = testkit.ReserveAddr(t)
		g.nodes[id] = newStartedNode(t, testIdentity(id, 1, "a"), Config{
			Listener: listen(t, addrs[id]), TLS: g.ca.issueNodeCert(id), Dial: g.firewall.AddNode(id, addrs[id]),
			LookupNode: func(uint64) (RegisteredNode, bool) {
				return RegisteredNode{ClientAddr: g.clientListener.Addr().String()}, true
			},
		})
	}

	for _, n := range g.nodes {
		n.SetPeers(addrs)
	}
	testkit.AdvanceClock(t, time.Second)
	return g
}

func withTriangle(t *testing.T, test func(*testing.T, *triangle)) {
	testkit.WithFakeClockUpTo(t, time.Hour, func(t *testing.T) { test(t, newTriangle(t)) })
}

// checkRoute checks that node 1 reaches node 2 through the relay, or directly if relay is 0.
func (g *triangle) checkRoute(t *testing.T, relay uint64) {
	t.Helper()
	before := len(g.nodes[2].envelopes())
	g.nodes[1].Send(2, &raftv1.Envelope{GroupId: 1, Type: raftv1.MessageType_MESSAGE_TYPE_VOTE})
	testkit.AdvanceClock(t, time.Millisecond)

	received, link := len(g.nodes[2].envelopes())-before, g.nodes[1].Links()[0]
	if received != 1 || link.Relay != relay {
		t.Fatalf("node 2 has received %d messages on %+v, want 1 with relay %d", received, link, relay)
	}
}

func TestSilentStreamIsReplaced(t *testing.T) {
	withTriangle(t, func(t *testing.T, g *triangle) {
		testkit.AdvanceClock(t, time.Minute)
		if opened := g.nodes[1].Counters().ConnectionsOpened.Load(); opened != 2 {
			t.Fatalf("node 1 has opened %d streams without a fault, want 2", opened)
		}

		g.firewall.Set(1, 2, firewall.Forget)
		testkit.AdvanceClock(t, silentAfterPings*pingInterval)
		g.checkRoute(t, 0)
	})
}

func TestCutLinkIsRelayedUntilRepaired(t *testing.T) {
	withTriangle(t, func(t *testing.T, g *triangle) {
		g.firewall.Set(1, 2, firewall.Drop)
		testkit.AdvanceClock(t, 4*time.Second)
		g.checkRoute(t, 3)

		g.firewall.Set(1, 2, firewall.None)
		testkit.AdvanceClock(t, 2*time.Second)
		g.checkRoute(t, 3)

		testkit.AdvanceClock(t, 8*time.Second)
		g.checkRoute(t, 0)
	})
}

func TestClientConnFollowsRoute(t *testing.T) {
	withTriangle(t, func(t *testing.T, g *triangle) {
		addr := g.clientListener.Addr().String()
		direct, err := g.nodes[1].DialClientAddr(t.Context(), 2, addr)
		testkit.Must(t, err)
		_, err = g.clientListener.Accept()
		testkit.Must(t, err)

		g.firewall.Set(1, 2, firewall.Reject)
		if _, err := direct.Read(make([]byte, 1)); err == nil {
			t.Fatal("Read() on the direct connection = nil, want an error once the route has changed")
		}

		// The relay ignores the caller's address for the node.
		relayed, err := g.nodes[1].DialClientAddr(t.Context(), 2, "127.0.0.1:1")
		testkit.Must(t, err)
		defer relayed.Close()

		server, err := g.clientListener.Accept()
		testkit.Must(t, err)
		_, err = server.Write([]byte("hello"))
		testkit.Must(t, err)
		testkit.Must(t, server.Close())
		if got, err := io.ReadAll(relayed); err != nil || string(got) != "hello" {
			t.Errorf("ReadAll() on the relayed connection = %q, %v, want hello", got, err)
		}
	})
}

func TestRelayServesOnlyPeers(t *testing.T) {
	withTriangle(t, func(t *testing.T, g *triangle) {
		for name, c := range map[string]struct {
			certificate, from, to uint64
			want                  codes.Code
		}{
			"a peer":                     {1, 1, 2, codes.OK},
			"another node's certificate": {2, 1, 2, codes.PermissionDenied},
			"a caller that is no peer":   {9, 9, 2, codes.PermissionDenied},
			"a target that is no peer":   {1, 1, 9, codes.Unavailable},
		} {
			conn, err := grpc.NewClient("passthrough:///"+g.nodes[3].Addr().String(), withTestDialer(t),
				grpc.WithTransportCredentials(g.ca.issueNodeCert(c.certificate).Dial(nil, nil)))
			testkit.Must(t, err)

			t.Log(name)
			caller := testIdentity(c.from, 1, "a")
			_, err = openRelayStream(t.Context(), conn, &raftv1.RelayRequest{Header: caller.header(), ToNode: c.to})
			wantCode(t, err, c.want)
			testkit.Must(t, conn.Close())
		}
	})
}

func TestRoundTripIsMeasured(t *testing.T) {
	withTriangle(t, func(t *testing.T, g *triangle) {
		g.firewall.Delay(1, 2, 40*time.Millisecond)

		// The time that a pong waits for a frame must not count.
		for range 20 {
			testkit.AdvanceClock(t, 700*time.Millisecond)
			g.nodes[1].SendControl(2, &raftv1.Control{Kind: raftv1.Control_KIND_ALIVE})
		}
		if got := g.nodes[2].Links()[0].RoundTrip; got != 80*time.Millisecond {
			t.Errorf("RoundTrip = %v, want 80ms", got)
		}

		testkit.AdvanceClock(t, time.Minute)
		if got := g.nodes[2].Links()[0].RoundTrip; got != 0 {
			t.Errorf("RoundTrip without recent pongs = %v, want 0", got)
		}
	})
}

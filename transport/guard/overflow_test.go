package guard

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/tap"

	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/guardtest"
)

const operatorMethod, nodeMethod = "/any.Operators/Look", "/any.Nodes/Pass"

// startServerWithOverflow starts a server that accepts two regular connections. Above that limit,
// it accepts two more from any host, and two from the node at 127.0.0.9. The server logs to the
// given buffer, which is not safe to read while the server still accepts connections.
func startServerWithOverflow(t *testing.T, log *bytes.Buffer) *testServer {
	t.Helper()
	lis, err := testkit.NetworkOf(t).Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	limits := veryHighLimits()
	limits.ConnectionsMax = 2
	return startEchoServerOn(t, Listen(lis, Config{
		Limits:          limits,
		TooManyCallsErr: errTestTooManyCalls,
		NoMemoryErr:     errTestNoMemory,
		Counters:        new(Counters),
		Logger:          slog.New(slog.NewTextHandler(log, nil)),
		Overflow: OverflowConfig{
			ExtraConnsForAnyHost: 2,
			ExtraConnsForNodes:   2,
			IsNodeHost:           func(host string) bool { return host == "127.0.0.9" },
			AllowsCall: func(call *tap.Info, fromNodeHost bool) bool {
				return call.FullMethodName == operatorMethod || fromNodeHost && call.FullMethodName == nodeMethod
			},
			RejectErr: status.Error(codes.ResourceExhausted, "no room for more"),
		},
	}))
}

func (s *testServer) mustDial(from string) *guardtest.Client {
	s.t.Helper()
	c, err := s.dialFrom(from)
	s.must(err)
	s.t.Cleanup(func() { _ = c.Close() }) // the server may already have closed it
	return c
}

// callForStatus makes a call and returns its gRPC status code and message, such as "0 " for
// success.
func (s *testServer) callForStatus(c *guardtest.Client, path string) (outcome string) {
	s.t.Helper()
	id, err := c.OpenStream(path)
	s.must(err)

	// Ignore a Send error: it means that the connection is closed, which the callback below
	// reports.
	_ = c.Send(id, nil, true)
	s.must(c.Await(s.ctx, func(seen *guardtest.ReceivedFrames) bool {
		outcome = seen.StreamOutcomes[id]
		if outcome == "" && seen.Closed {
			outcome = "closed " + seen.GoAwayReason
		}
		return outcome != ""
	}))
	return outcome
}

const overflowRejectionStatus = "8 no room for more"

func TestOverflowAdmitsOperatorsAndNodes(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		var log bytes.Buffer
		s := startServerWithOverflow(t, &log)
		full := []*guardtest.Client{s.mustDial("127.0.0.1"), s.mustDial("127.0.0.2")}
		for _, c := range full {
			if outcome := s.callForStatus(c, testMethod); outcome != "0 " {
				t.Fatalf("call within the connection limit: status = %q, want 0 (OK)", outcome)
			}
		}

		operator := s.mustDial("127.0.0.1")
		node := s.mustDial("127.0.0.9")
		for _, try := range []struct {
			who        *guardtest.Client
			path, want string
		}{
			{operator, operatorMethod, "0 "},
			{operator, testMethod, overflowRejectionStatus},
			{operator, nodeMethod, overflowRejectionStatus},
			{operator, operatorMethod, "0 "},
			{node, nodeMethod, "0 "},
			{node, operatorMethod, "0 "},
			{node, testMethod, overflowRejectionStatus},
		} {
			if outcome := s.callForStatus(try.who, try.path); outcome != try.want {
				t.Errorf("call to %s on an overflow connection: status = %q, want %q", try.path, outcome, try.want)
			}
		}

		s.must(full[0].Close())
		// The operator connected while the listener was full, so its calls to testMethod were rejected.
		// Another connection has now closed, so those calls must succeed.
		testkit.Eventually(s.t, "a call is admitted", func() bool {
			return s.callForStatus(operator, testMethod) == "0 "
		})
		if n := s.counters.Connections.Load(); n != 2 {
			t.Errorf("%d connections counted as over the limit, want 2", n)
		}
	})
}

func TestOverflowEvictsIdleConnection(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		s := startServerWithOverflow(t, new(bytes.Buffer))
		for _, host := range []string{"127.0.0.1", "127.0.0.2"} {
			s.callForStatus(s.mustDial(host), testMethod)
		}

		idle := s.mustDial("127.0.0.3")
		if outcome := s.callForStatus(idle, testMethod); outcome != overflowRejectionStatus {
			t.Fatalf("call above the connection limit: status = %q, want %q", outcome, overflowRejectionStatus)
		}

		operator := s.mustDial("127.0.0.3")
		s.must(idle.Await(s.ctx, func(seen *guardtest.ReceivedFrames) bool {
			return seen.Closed && strings.HasSuffix(seen.GoAwayReason, "no room for more")
		}))
		if outcome := s.callForStatus(operator, operatorMethod); outcome != "0 " {
			t.Errorf("operator call on an overflow connection: status = %q, want 0 (OK)", outcome)
		}

		// Another connection from 127.0.0.3 must be refused. A host gets an overflow slot only while it
		// holds fewer than are free. This host holds one, and only one is free.
		s.must(s.mustDial("127.0.0.3").Await(s.ctx, isClosed))
		if outcome := s.callForStatus(s.mustDial("127.0.0.4"), operatorMethod); outcome != "0 " {
			t.Errorf("operator call from another host: status = %q, want 0 (OK)", outcome)
		}
	})
}

func TestRefusalWarningsAreRateLimited(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		var log bytes.Buffer
		s := startServerWithOverflow(t, &log)
		for _, host := range []string{"127.0.0.1", "127.0.0.2"} {
			s.callForStatus(s.mustDial(host), testMethod)
		}

		for range 100 {
			c := s.mustDial("127.0.0.3")
			s.must(c.Close())
		}

		testkit.Eventually(s.t, "the refused connections are counted", func() bool {
			return s.counters.Connections.Load() == 100
		})

		// It is safe to read the log buffer now. The listener warns at most once per
		// refusalWarningInterval, so it finished writing long before it counted the last connection.
		s.Listener.mu.Lock()
		defer s.Listener.mu.Unlock()

		got := log.String()
		if strings.Count(got, "\n") != 1 || !strings.Contains(got, "refusing new connections") ||
			!strings.Contains(got, "host=127.0.0.3") {
			t.Errorf("log after 100 refused connections:\n%s\n"+
				"want one \"refusing new connections\" line with host=127.0.0.3", got)
		}
	})
}

func TestOneHostCannotUseAllConnections(t *testing.T) {
	limits := veryHighLimits()
	limits.ConnectionsMax = 16
	l := newTestListener(nil, limits)
	enter := func(host string) (n int) {
		for l.admitConn(newConn(nil, l, host)) {
			n++
		}
		return n
	}

	// A host may hold at most three times as many connections as there are free slots, so each new
	// host gets fewer than the one before.
	for i, want := range []int{12, 3, 1, 0} {
		if got := enter(string(rune('a' + i))); got != want {
			t.Errorf("admitConn admitted %d connections from host %d, want %d", got, i, want)
		}
	}
}

package guard

import (
	"bytes"
	"log/slog"
	"net"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/tap"

	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/transport/guard/guardtest"
)

const operatorMethod, nodeMethod = "/any.Operators/Look", "/any.Nodes/Pass"

// crowded is a server with room for two connections, one more above them, and one more for the node at 127.0.0.9. The log is
// written to the buffer, which nobody may read before the test ends.
func crowded(t *testing.T, log *bytes.Buffer) *server {
	t.Helper()
	lis, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	limits := loose()
	limits.Connections = 2
	return serveBehind(t, Listen(lis, Config{
		Limits: limits, Refusal: errTooMany, NoRoom: errNoRoomHere, Counters: new(Counters), Logger: slog.New(slog.NewTextHandler(log, nil)),
		Above: Above{
			Connections: 2, NodeConnections: 2, IsNode: func(host string) bool { return host == "127.0.0.9" },
			Allows: func(call *tap.Info, ofNode bool) bool {
				return call.FullMethodName == operatorMethod || ofNode && call.FullMethodName == nodeMethod
			},
			Refusal: status.Error(codes.ResourceExhausted, "no room for more"),
		},
	}))
}

func (s *server) mustDial(from string) *guardtest.Client {
	s.t.Helper()
	c, err := s.dialFrom(from)
	s.must(err)
	s.t.Cleanup(func() { _ = c.Close() }) // the server may have closed it
	return c
}

// ends makes a call and returns how it ends; a call that is taken ends well.
func (s *server) ends(c *guardtest.Client, path string) (how string) {
	s.t.Helper()
	id, err := c.Open(path)
	s.must(err)
	_ = c.Send(id, nil, true) // it fails on a connection that has ended, which the next line sees
	s.must(c.Await(s.ctx, func(seen *guardtest.Seen) bool {
		if how = seen.Ends[id]; how == "" && seen.Closed {
			how = "closed " + seen.GoAway
		}
		return how != ""
	}))
	return how
}

const refusedAbove = "8 no room for more"

func TestAboveTheLimitOperatorsAndNodesGetThrough(t *testing.T) {
	var log bytes.Buffer
	s := crowded(t, &log)
	full := []*guardtest.Client{s.mustDial("127.0.0.1"), s.mustDial("127.0.0.2")}
	for _, c := range full {
		if how := s.ends(c, method); how != "0 " {
			t.Fatalf("within the limit: %q", how)
		}
	}
	operator, node := s.mustDial("127.0.0.1"), s.mustDial("127.0.0.9")
	for _, try := range []struct {
		who        *guardtest.Client
		path, want string
	}{
		{operator, operatorMethod, "0 "}, {operator, method, refusedAbove}, {operator, nodeMethod, refusedAbove}, {operator, operatorMethod, "0 "},
		{node, nodeMethod, "0 "}, {node, operatorMethod, "0 "}, {node, method, refusedAbove},
	} {
		if how := s.ends(try.who, try.path); how != try.want {
			t.Errorf("%s ends with %q, want %q", try.path, how, try.want)
		}
	}
	s.must(full[0].Close())
	testkit.Eventually(s.t, "a call is admitted", func() bool { return s.ends(operator, method) == "0 " }) // there is a place for it by now
	if n := s.counters.Connections.Load(); n != 2 {
		t.Errorf("%d connections counted, want 2", n)
	}
}

func TestWhoOnlyHoldsAPlaceAboveTheLimitGivesItToTheNextAndIsToldWhy(t *testing.T) {
	s := crowded(t, new(bytes.Buffer))
	for _, host := range []string{"127.0.0.1", "127.0.0.2"} {
		s.ends(s.mustDial(host), method)
	}
	idle := s.mustDial("127.0.0.3")
	if how := s.ends(idle, method); how != refusedAbove {
		t.Fatalf("above the limit: %q", how)
	}
	operator := s.mustDial("127.0.0.3")
	s.must(idle.Await(s.ctx, func(seen *guardtest.Seen) bool {
		return seen.Closed && strings.HasSuffix(seen.GoAway, "no room for more")
	}))
	if how := s.ends(operator, operatorMethod); how != "0 " {
		t.Errorf("the operator's call: %q", how)
	}
	s.must(s.mustDial("127.0.0.3").Await(s.ctx, closed)) // no host gets more than it leaves free
	if how := s.ends(s.mustDial("127.0.0.4"), operatorMethod); how != "0 " {
		t.Errorf("another operator's call: %q", how)
	}
}

func TestARefusedConnectionIsALineOfTheLogAndAHundredAreNoMore(t *testing.T) {
	var log bytes.Buffer
	s := crowded(t, &log)
	for _, host := range []string{"127.0.0.1", "127.0.0.2"} {
		s.ends(s.mustDial(host), method)
	}
	for range 100 {
		c := s.mustDial("127.0.0.3")
		s.must(c.Close())
	}
	testkit.Eventually(s.t, "the refused connections are counted", func() bool { return s.counters.Connections.Load() == 100 })
	s.Listener.mu.Lock() // complain writes without it, but nothing after the last connection
	defer s.Listener.mu.Unlock()
	if got := log.String(); strings.Count(got, "\n") != 1 || !strings.Contains(got, "refusing new connections") || !strings.Contains(got, "host=127.0.0.3") {
		t.Errorf("the log says:\n%s", got)
	}
}

func TestOneHostLeavesRoomForOthers(t *testing.T) {
	limits := loose()
	limits.Connections = 16
	l := newTestListener(nil, limits)
	enter := func(host string) (n int) {
		for l.enter(newConn(nil, l, host)) {
			n++
		}
		return n
	}
	for i, want := range []int{12, 3, 1, 0} { // three times as many as are left, until so few are left
		if got := enter(string(rune('a' + i))); got != want {
			t.Errorf("host %d got %d, want %d", i, got, want)
		}
	}
}

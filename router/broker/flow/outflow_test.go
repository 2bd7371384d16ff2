package flow

import (
	"context"
	"errors"
	"io"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/router/reason"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/transport/guard"
)

const hostBufferBytesMax = ResponseBufferBytesMax / HostBufferLimitDivisor

// newClientReservation returns the BufferReservation for a call that comes from a client, not from
// another node.
func newClientReservation(ctx context.Context, o *BufferLimiter, host string) *BufferReservation {
	return o.NewReservation(ctx, host, false)
}

func TestBufferEvictsLongestStalledClient(t *testing.T) {
	o := NewBufferLimiter(0)
	began := time.Now()
	at := func(d time.Duration) time.Time { return began.Add(d) }
	first := newClientReservation(t.Context(), o, "a")
	second := newClientReservation(t.Context(), o, "b")
	node := o.NewReservation(t.Context(), "c", true)
	idle := newClientReservation(t.Context(), o, "d")
	elsewhere := newClientReservation(t.Context(), o, "e")

	for s, has := range map[*BufferReservation]struct {
		bytes int64
		since time.Duration
	}{node: {16 << 20, 0}, idle: {0, 0}, first: {8 << 20, time.Second / 2}, second: {8 << 20, time.Second}} {
		if !s.TryTake(has.bytes) {
			t.Fatalf("setup: TryTake(%d) = false, want true", has.bytes)
		}
		s.setLastSendProgress(at(has.since))
	}

	if !newClientReservation(t.Context(), o, "f").TryTake(32<<20) || elsewhere.TryTake(1) {
		t.Fatal("TryTake() failed within 64 MiB or succeeded above it, want a total limit of exactly 64 MiB")
	}

	for _, step := range []struct {
		wanted  int64
		now     time.Duration
		victims []*BufferReservation
		next    time.Duration
	}{
		{1, 2 * time.Second, nil, time.Second / 2},
		{1, 5 * time.Second, []*BufferReservation{first}, clientStallTimeout},
		// The bytes of the client that the previous step evicted already count as free.
		{8 << 20, 5 * time.Second, nil, clientStallTimeout},
		{9 << 20, 5 * time.Second, []*BufferReservation{second}, clientStallTimeout},
		// A call that another node forwarded may stall for longer before it is evicted.
		{17 << 20, 5 * time.Second, nil, clientStallTimeout},
		{17 << 20, time.Hour, []*BufferReservation{node}, clientStallTimeout},
		// A client that holds no buffer space is never evicted.
		{hostBufferBytesMax, time.Hour, nil, clientStallTimeout},
	} {
		victims, next := o.selectStalledClients(elsewhere, step.wanted, at(step.now))
		if !slices.Equal(victims, step.victims) || next != step.next {
			t.Errorf("selectStalledClients(%d MiB, after %v) = %+v, %v, want %+v, %v",
				step.wanted>>20, step.now, victims, next, step.victims, step.next)
		}
	}
}

// A Kafka consumer that is still receiving a response is not stalled, however long ago the send
// began.
func TestBufferKeepsClientThatMakesProgress(t *testing.T) {
	tcp, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	listener := guard.Listen(tcp, guard.Config{NonHTTP2: true, Counters: new(guard.Counters),
		Limits: guard.Limits{
			ConnectionsMax:              8,
			ConnectionsPerHostMax:       8,
			ConnectsPerSecond:           100,
			ProtocolViolationBurst:      8,
			ProtocolViolationsPerSecond: 1,
			WriteTimeout:                time.Hour,
		}})

	client, err := net.Dial("tcp", tcp.Addr().String())
	must(t, err)
	server, err := listener.Accept()
	must(t, err)
	defer func() { must(t, errors.Join(client.Close(), server.Close(), listener.Close())) }()

	o := NewBufferLimiter(0)
	began := time.Now()
	slow := newClientReservation(guard.ContextWithConn(t.Context(), server), o, "host")
	waiting := newClientReservation(t.Context(), o, "host")
	must(t, slow.Take(t.Context(), hostBufferBytesMax))
	slow.setLastSendProgress(began.Add(-time.Hour))

	part := make([]byte, 1<<20)
	written := make(chan error, 1)
	go func() { written <- guard.WriteBuffers(server, net.Buffers{part}) }()
	_, err = io.CopyN(io.Discard, client, int64(len(part)))
	must(t, errors.Join(err, <-written))
	if victims, _ := o.selectStalledClients(waiting, 1, began); len(victims) != 0 {
		t.Error("selectStalledClients() evicted a client that is making progress, want it kept")
	}
	if victims, _ := o.selectStalledClients(waiting, 1, time.Now().Add(clientStallTimeout)); len(victims) != 1 {
		t.Errorf("selectStalledClients() after the stall timeout = %d clients, want 1", len(victims))
	}
}

func TestBufferEvictsOnlyFromHostAtLimit(t *testing.T) {
	o := NewBufferLimiter(0)
	long := time.Now().Add(time.Hour)
	other := newClientReservation(t.Context(), o, "other")
	own := newClientReservation(t.Context(), o, "host")
	for _, s := range []*BufferReservation{other, own} {
		if !s.TryTake(hostBufferBytesMax - 10) {
			t.Fatal("setup: TryTake() below the per-host limit = false, want true")
		}
		s.setLastSendProgress(time.Now())
	}

	waiting := newClientReservation(t.Context(), o, "host")
	if waiting.TryTake(11) || !waiting.TryTake(10) || !newClientReservation(t.Context(), o, "third").TryTake(10) {
		t.Error("TryTake() with 10 bytes left for the host is wrong, want 11 rejected, 10 granted, " +
			"and 10 granted to another host")
	}
	if victims, _ := o.selectStalledClients(waiting, 1, long); !slices.Equal(victims, []*BufferReservation{own}) {
		t.Errorf("evicted %+v, want only the client on the same host", victims)
	}
	if victims, _ := o.selectStalledClients(waiting, hostBufferBytesMax, long); len(victims) != 0 {
		t.Errorf("evicted %+v, want no client of another host", victims)
	}
}

// startWaitingForSpace starts waiting for n bytes in a goroutine, and returns once the waiter is
// queued.
func (s *BufferReservation) startWaitingForSpace(t *testing.T, n int64, reserve bool) (served <-chan error) {
	t.Helper()
	waiting := func() (n int) {
		s.limiter.mu.Lock()
		defer s.limiter.mu.Unlock()
		for _, l := range s.limiter.waitersByHost {
			n += l.nonReservingWaiters.Len() + l.reservingWaiters.Len()
		}
		return n
	}

	before := waiting()
	ctx := testkit.Context(t)
	done := make(chan error, 1)
	go func() { done <- s.enqueueAndWait(ctx, n, reserve) }()
	testkit.Eventually(t, "the waiter is queued", func() bool { return waiting() == before+1 })
	return done
}

func TestBufferServesHostsRoundRobin(t *testing.T) {
	o := NewBufferLimiter(0)
	ctx := testkit.Context(t)
	a := newClientReservation(ctx, o, "a")
	b := newClientReservation(ctx, o, "b")
	other := newClientReservation(ctx, o, "c")
	for _, s := range []*BufferReservation{a, b} {
		must(t, s.Take(ctx, hostBufferBytesMax)) // hosts a and b together fill the buffer
	}

	much := newClientReservation(ctx, o, "a").startWaitingForSpace(t, 4<<20, true)
	little := newClientReservation(ctx, o, "a").startWaitingForSpace(t, 1, true)
	asks := newClientReservation(ctx, o, "a").startWaitingForSpace(t, 1<<20, false)
	another := other.startWaitingForSpace(t, 3<<20, true)
	held := func(want int64, what string) {
		t.Helper()
		if bytes, _ := o.currentUsage(); bytes != want {
			t.Errorf("%s: %d bytes are held, want %d", what, bytes, want)
		}
	}

	a.Give(1 << 20)
	must(t, <-asks) // AwaitSpace is served before Take, and reserves nothing
	held(63<<20, "asked")
	a.Give(1 << 20) // it is host c's turn, but c needs 3 MiB and only 2 MiB are free
	b.Give(1 << 20)
	must(t, <-another)
	held(64<<20, "another host served")

	// Host a's call for 4 MiB must stay blocked although the buffer now has space, because host a
	// is only 2 MiB below its per-host limit.
	b.Give(4 << 20)
	held(60<<20, "a host that may not have more")

	// A host at its limit does not block other hosts.
	must(t, newClientReservation(ctx, o, "d").Take(ctx, 1<<20))
	a.Give(2 << 20)
	must(t, <-much)

	select {
	case <-little:
		t.Error("waiter was served although its bytes do not fit, want it still blocked")
	default:
	}

	b.Give(1 << 20)
	a.Give(1)
	must(t, <-little)
	if len(o.waitersByHost)+len(o.waitingHosts) != 0 {
		t.Errorf("waiting hosts after all waiters were served = %v, want none", o.waitingHosts)
	}
}

func TestBufferCanceledWaiterUnblocksNext(t *testing.T) {
	o := NewBufferLimiter(0)
	ctx := testkit.Context(t)
	full := newClientReservation(ctx, o, "a")
	must(t, full.Take(ctx, hostBufferBytesMax-5))

	gone, cancel := context.WithCancel(ctx)
	wanted := newClientReservation(gone, o, "a")
	left := make(chan error, 1)
	go func() { left <- wanted.enqueueAndWait(gone, 6, true) }()
	testkit.Eventually(t, "one waits", func() bool {
		o.mu.Lock()
		defer o.mu.Unlock()
		return len(o.waitingHosts) == 1
	})

	behind := newClientReservation(ctx, o, "a").startWaitingForSpace(t, 5, true)
	cancel()
	if err := <-left; !errors.Is(err, context.Canceled) {
		t.Errorf("enqueueAndWait() after cancel = %v, want context.Canceled", err)
	}
	must(t, <-behind)
}

func TestBufferTakeWaitsForRelease(t *testing.T) {
	o := NewBufferLimiter(0)
	ctx := testkit.Context(t)
	full := newClientReservation(ctx, o, "host")
	waiting := newClientReservation(ctx, o, "host")
	must(t, full.Take(ctx, hostBufferBytesMax))

	short, cancel := context.WithCancel(ctx)
	cancel()
	if err := waiting.Take(short, 1); !errors.Is(err, context.Canceled) {
		t.Errorf("Take(canceled context) at the host limit = %v, want context.Canceled", err)
	}

	taken := make(chan error)
	go func() { taken <- waiting.Take(ctx, 5) }()
	full.Give(4)
	full.Give(1)
	must(t, <-taken)
	if bytes, _ := o.currentUsage(); bytes != hostBufferBytesMax {
		t.Errorf("buffer usage after releasing and retaking 5 bytes = %d, want %d", bytes, hostBufferBytesMax)
	}

	waiting.Close()
	full.Close()
	full.Give(7) // a release after Close is ignored
	if !full.TryTake(7) || o.usedBytes != 0 || len(o.bytesByHost) != 0 {
		t.Errorf("TryTake() after Close() left %d bytes in use (by host: %v), want it to succeed and reserve nothing",
			o.usedBytes, o.bytesByHost)
	}
}

func TestFullBufferRejectsExcessCalls(t *testing.T) {
	o := NewBufferLimiter(0)
	ctx := testkit.Context(t)
	full := newClientReservation(ctx, o, "host")
	s := newClientReservation(ctx, o, "host")
	must(t, full.Take(ctx, hostBufferBytesMax-10))
	must(t, s.AwaitSpace(ctx, 10))
	must(t, s.TakeOrReject(10))
	if s.reservedBytes != 10 {
		t.Errorf("TakeOrReject(10) reserved %d bytes, want 10", s.reservedBytes)
	}

	checkErrorReason(t, s.TakeOrReject(1), reason.Overloaded)
	waited := make(chan error)
	go func() { waited <- s.AwaitSpace(ctx, 1) }()
	testkit.Eventually(t, "one waits", func() bool { return o.adjustCallsAwaitingSpace(0) == 1 })
	o.adjustCallsAwaitingSpace(BufferWaitersMax - 1)
	checkErrorReason(t, newClientReservation(ctx, o, "host").AwaitSpace(ctx, 1), reason.Overloaded)
	must(t, newClientReservation(ctx, o, "another").AwaitSpace(ctx, 1))
	full.Close()
	must(t, <-waited)
	if n := o.adjustCallsAwaitingSpace(0); n != BufferWaitersMax-1 {
		t.Errorf("calls awaiting space after one was served = %d, want %d", n, BufferWaitersMax-1)
	}
}

func (o *BufferLimiter) currentUsage() (bytes int64, sending int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.usedBytes, len(o.sendingReservations)
}

func TestReservationBlocksOnlyWaitersThatNeedIt(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		o := NewBufferLimiter(100)
		slow, busy := newClientReservation(t.Context(), o, "slow"), newClientReservation(t.Context(), o, "busy")
		testkit.Must(t, slow.Take(t.Context(), 10))
		testkit.Must(t, busy.Take(t.Context(), 50))

		for _, c := range []struct {
			host      string
			bytes     int64
			isBlocked bool
		}{{"busy", 1, false}, {"slow", 41, true}, {"other", 41, true}} {
			w := &bufferWaiter{reservation: newClientReservation(t.Context(), o, c.host), requestedBytes: c.bytes}
			o.enqueue(w)
			if got := slow.BlocksWaiter(); got != c.isBlocked {
				t.Errorf("BlocksWaiter() = %t while host %q waits for %d bytes, want %t", got, c.host, c.bytes, !got)
			}
			o.cancelWaiter(w)
		}
	})
}

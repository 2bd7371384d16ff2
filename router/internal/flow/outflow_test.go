package flow

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/router/reason"
	"github.com/multiraftd/multiraftd/test/testkit"
)

const outflowHostBytesMax = OutflowBytesMax / OutflowHostShare

// shareOf opens a share of a host.
func shareOf(ctx context.Context, o *Outflow, host string) *Share {
	return o.Open(ctx, host, false)
}

func TestTheClientThatHasTakenNothingForLongestMakesRoom(t *testing.T) {
	o, began := NewOutflow(0), time.Now()
	at := func(d time.Duration) time.Time { return began.Add(d) }
	first, second, node := shareOf(t.Context(), o, "a"), shareOf(t.Context(), o, "b"), o.Open(t.Context(), "c", true)
	idle, elsewhere := shareOf(t.Context(), o, "d"), shareOf(t.Context(), o, "e")
	for s, has := range map[*Share]struct {
		bytes int64
		since time.Duration
	}{node: {16 << 20, 0}, idle: {0, 0}, first: {8 << 20, time.Second / 2}, second: {8 << 20, time.Second}} {
		if !s.TryTake(has.bytes) {
			t.Fatal("there is no room at the start")
		}
		s.mark(at(has.since))
	}
	if !shareOf(t.Context(), o, "f").TryTake(32<<20) || elsewhere.TryTake(1) {
		t.Fatal("64 MiB, and no more")
	}
	for _, step := range []struct {
		wanted  int64
		now     time.Duration
		victims []*Share
		next    time.Duration
	}{
		{1, 2 * time.Second, nil, time.Second / 2},
		{1, 5 * time.Second, []*Share{first}, stallMax},
		{8 << 20, 5 * time.Second, nil, stallMax}, // what the first one holds is as good as given back
		{9 << 20, 5 * time.Second, []*Share{second}, stallMax},
		{17 << 20, 5 * time.Second, nil, stallMax}, // another node has more time
		{17 << 20, time.Hour, []*Share{node}, stallMax},
		{outflowHostBytesMax, time.Hour, nil, stallMax}, // who holds nothing can make no room
	} {
		victims, next := o.stalled(elsewhere, step.wanted, at(step.now))
		if !slices.Equal(victims, step.victims) || next != step.next {
			t.Errorf("%d MiB after %v: %+v and %v, want %+v and %v", step.wanted>>20, step.now, victims, next, step.victims, step.next)
		}
	}
}

func TestAHostThatIsFullMakesRoomItselfAndLeavesTheRest(t *testing.T) {
	o, long := NewOutflow(0), time.Now().Add(time.Hour)
	other, own := shareOf(t.Context(), o, "other"), shareOf(t.Context(), o, "host")
	for _, s := range []*Share{other, own} {
		if !s.TryTake(outflowHostBytesMax - 10) {
			t.Fatal("there is no room at the start")
		}
		s.mark(time.Now())
	}
	waiting := shareOf(t.Context(), o, "host")
	if waiting.TryTake(11) || !waiting.TryTake(10) || !shareOf(t.Context(), o, "third").TryTake(10) {
		t.Error("a host may have half of it")
	}
	if victims, _ := o.stalled(waiting, 1, long); !slices.Equal(victims, []*Share{own}) {
		t.Errorf("%+v make room for their neighbour", victims)
	}
	if victims, _ := o.stalled(waiting, outflowHostBytesMax, long); len(victims) != 0 {
		t.Errorf("%+v make room for another host's client", victims)
	}
}

// waits begins to wait for n bytes, and returns when it is in line.
func (s *Share) waits(t *testing.T, n int64, takes bool) (served <-chan error) {
	t.Helper()
	waiting := func() (n int) {
		s.of.mu.Lock()
		defer s.of.mu.Unlock()
		for _, l := range s.of.lines {
			n += l.asking.Len() + l.taking.Len()
		}
		return n
	}
	before, ctx, done := waiting(), testkit.Context(t), make(chan error, 1)
	go func() { done <- s.wait(ctx, n, takes) }()
	testkit.Eventually(t, "it is in line", func() bool { return waiting() == before+1 })
	return done
}

func TestRoomIsGivenInTurnAndNobodyElseWakesUp(t *testing.T) {
	o, ctx := NewOutflow(0), testkit.Context(t)
	a, b, other := shareOf(ctx, o, "a"), shareOf(ctx, o, "b"), shareOf(ctx, o, "c")
	for _, s := range []*Share{a, b} {
		must(t, s.Take(ctx, outflowHostBytesMax)) // all there is
	}
	much := shareOf(ctx, o, "a").waits(t, 4<<20, true)
	little := shareOf(ctx, o, "a").waits(t, 1, true)
	asks := shareOf(ctx, o, "a").waits(t, 1<<20, false)
	another := other.waits(t, 3<<20, true)
	held := func(want int64, what string) {
		t.Helper()
		if bytes, _ := o.snapshot(); bytes != want {
			t.Errorf("%s: %d bytes are held, want %d", what, bytes, want)
		}
	}
	a.Give(1 << 20)
	must(t, <-asks) // before those of its host that take, and it takes nothing
	held(63<<20, "asked")
	a.Give(1 << 20) // the other host's turn, which needs more
	b.Give(1 << 20)
	must(t, <-another)
	held(64<<20, "another host served")
	b.Give(4 << 20) // the first host has given 2 MiB of what it may have
	held(60<<20, "a host that may not have more")
	must(t, shareOf(ctx, o, "d").Take(ctx, 1<<20)) // and nobody waits for it
	a.Give(2 << 20)
	must(t, <-much)
	select {
	case <-little:
		t.Error("one was served for whom there is no room")
	default:
	}
	b.Give(1 << 20)
	a.Give(1)
	must(t, <-little)
	if len(o.lines)+len(o.turns) != 0 {
		t.Errorf("somebody still waits: %v", o.turns)
	}
}

func TestWhoGoesAwayLeavesTheLineToOthers(t *testing.T) {
	o, ctx := NewOutflow(0), testkit.Context(t)
	full := shareOf(ctx, o, "a")
	must(t, full.Take(ctx, outflowHostBytesMax-5))
	gone, cancel := context.WithCancel(ctx)
	wanted := shareOf(gone, o, "a")
	left := make(chan error, 1)
	go func() { left <- wanted.wait(gone, 6, true) }()
	testkit.Eventually(t, "one waits", func() bool { o.mu.Lock(); defer o.mu.Unlock(); return len(o.turns) == 1 })
	behind := shareOf(ctx, o, "a").waits(t, 5, true)
	cancel()
	if err := <-left; !errors.Is(err, context.Canceled) {
		t.Errorf("got %v", err)
	}
	must(t, <-behind)
}

func TestWhoWaitsForRoomGetsItWhenItIsGiven(t *testing.T) {
	o, ctx := NewOutflow(0), testkit.Context(t)
	full, waiting := shareOf(ctx, o, "host"), shareOf(ctx, o, "host")
	must(t, full.Take(ctx, outflowHostBytesMax))
	short, cancel := context.WithCancel(ctx)
	cancel()
	if err := waiting.Take(short, 1); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v", err)
	}
	taken := make(chan error)
	go func() { taken <- waiting.Take(ctx, 5) }()
	full.Give(4)
	full.Give(1)
	must(t, <-taken)
	if bytes, _ := o.snapshot(); bytes != outflowHostBytesMax {
		t.Errorf("%d bytes are held", bytes)
	}
	waiting.Close()
	full.Close()
	full.Give(7) // what comes after the call counts for nothing
	if !full.TryTake(7) || o.bytes != 0 || len(o.byHost) != 0 {
		t.Errorf("%d bytes are held, %v", o.bytes, o.byHost)
	}
}

func TestAMessageThatIsHereDoesNotWaitAndFewWaitForOneThatIsNot(t *testing.T) {
	o, ctx := NewOutflow(0), testkit.Context(t)
	full, s := shareOf(ctx, o, "host"), shareOf(ctx, o, "host")
	must(t, full.Take(ctx, outflowHostBytesMax-10))
	must(t, s.Await(ctx, 10))
	if must(t, s.MustTake(10)); s.bytes != 10 {
		t.Errorf("it holds %d bytes", s.bytes)
	}
	wantReason(t, s.MustTake(1), reason.Overloaded)
	waited := make(chan error)
	go func() { waited <- s.Await(ctx, 1) }()
	testkit.Eventually(t, "one waits", func() bool { return o.count(0) == 1 })
	o.count(OutflowWaitingMax - 1)
	wantReason(t, shareOf(ctx, o, "host").Await(ctx, 1), reason.Overloaded)
	must(t, shareOf(ctx, o, "another").Await(ctx, 1))
	full.Close()
	must(t, <-waited)
	if n := o.count(0); n != OutflowWaitingMax-1 {
		t.Errorf("%d wait", n)
	}
}

func (o *Outflow) snapshot() (bytes int64, sending int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.bytes, len(o.sending)
}

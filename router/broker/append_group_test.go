package broker

import (
	"context"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/reason"
)

// appendToGroup adds a batch with one record to g.
func (f *fixture) appendToGroup(g *AppendGroup) *Appending {
	f.t.Helper()
	a, err := g.Append(f.t.Context(), f.led(), f.batch("a"), AppendOptions{})
	must(f.t, err)
	return a
}

func TestAppendGroupReleasesAfterLastResult(t *testing.T) {
	withFixture(t, request.Config{}, func(t *testing.T, f *fixture) {
		g := f.broker.Appender.newAppendGroup(time.Time{})
		first, second := f.appendToGroup(g), f.appendToGroup(g)
		_, err := g.Append(t.Context(), f.led(), []byte("invalid"), AppendOptions{})
		if err == nil {
			t.Fatal("Append(invalid batch) succeeded, want an error")
		}
		f.wantProposals(0)

		releases := 0
		g.Send(func() { releases++ })
		f.reply(committed(raftcore.Accepted))
		if releases != 0 {
			t.Fatal("the batches were released while an append had no result, want them kept")
		}

		f.reply(actors.ProposeResult{Err: actors.ErrDiskStalled})
		if releases != 1 {
			t.Errorf("the batches were released %d times after the last result, want 1", releases)
		}

		_, err = first.Wait(t.Context())
		must(t, err)
		_, err = second.Wait(t.Context())
		wantReason(t, err, reason.Overloaded)
	})
}

// A replica that has not responded may still read its batch. The other append of the group keeps
// its definite result.
func TestAppendGroupKeepsAbandonedBatches(t *testing.T) {
	for name, tc := range map[string]struct {
		event   func(*fixture)
		timeout time.Duration
	}{
		"request times out": {func(*fixture) {}, time.Second},
		"replica hangs":     {func(*fixture) {}, time.Hour},
		"replica fails":     {(*fixture).failReplica, time.Hour},
		"node stops":        {func(f *fixture) { f.stop() }, time.Hour},
	} {
		t.Run(name, func(t *testing.T) {
			withFixture(t, request.Config{}, func(t *testing.T, f *fixture) {
				g := f.broker.Appender.newAppendGroup(time.Time{})
				rejected, abandoned := f.appendToGroup(g), f.appendToGroup(g)
				g.Send(func() { t.Error("the batches were released, want them kept") })
				f.reply(actors.ProposeResult{Err: actors.ErrDiskStalled})
				tc.event(f)

				ctx, cancel := context.WithTimeout(t.Context(), tc.timeout)
				defer cancel()
				_, err := abandoned.Wait(ctx)
				wantReason(t, err, reason.OutcomeUnknown)
				_, err = rejected.Wait(ctx)
				wantReason(t, err, reason.Overloaded)

				f.reply(committed(raftcore.Accepted))
			})
		})
	}
}

// An append that waits for capacity must not wait for the unsent appends of its own group.
func TestAppendGroupSendsBeforeWaiting(t *testing.T) {
	const oneBatchBytes = 100
	withFixture(t, request.Config{NodeInFlightBytesMax: oneBatchBytes}, func(t *testing.T, f *fixture) {
		deadline := time.Now().Add(time.Second)
		g := f.broker.Appender.newAppendGroup(deadline)
		add := func(v string) (*Appending, error) { return g.Append(t.Context(), f.led(), f.batch(v), AppendOptions{}) }
		f.appendToGroup(g)

		wait := start(add, "b")
		f.reply(committed(raftcore.Accepted))
		second, err := wait()
		must(t, err)

		_, err = add("c")
		wantReason(t, err, reason.Overloaded)
		if late := time.Since(deadline); late < 0 || late > admissionRetryInterval {
			t.Errorf("Append() failed %v after the deadline, want 0 to %v", late, admissionRetryInterval)
		}

		isReleased := false
		g.Send(func() { isReleased = true })
		f.reply(committed(raftcore.Accepted))
		_, err = second.Wait(t.Context())
		if err != nil || !isReleased {
			t.Errorf("Wait() = %v with released = %t, want nil and true", err, isReleased)
		}
	})
}

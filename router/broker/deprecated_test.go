package broker

import (
	"testing"

	"github.com/multiraftd/multiraftd/actors"
)

func TestAwaitEndsAtFirstReadableOffset(t *testing.T) {
	withFixture(t, Config{}, func(t *testing.T, f *fixture) {
		f.storeRecords("a")
		f.broker.NewDirect(1<<20).Await(t.Context(), []Awaited{{f.led(), 1}, {f.led(), 0}})

		unreadable := receive(t, f.waiters)
		if got, ok := receive(t, f.others).(*actors.CancelWaitReadable); !ok || got.ID != unreadable.ID {
			t.Errorf("request after Await() = %v, want the cancellation of wait %d", got, unreadable.ID)
		}
	})
}

package cleaner

import (
	"math"
	"testing"
)

// runForSeconds applies the cleaner's proposals while time passes.
func (f *fixture) runForSeconds(seconds int) {
	for range seconds {
		f.applyProposals()
		f.advanceSeconds(1)
	}
}

// Commands that only remove records need no room. The retry delay must start at the failure, not at
// the start of the pass.
func TestCleanerWritesNoRecordsWithoutRoom(t *testing.T) {
	t.Parallel()
	f := newFixture(t, BytesPerSecondDefault)
	job := f.newJob(2, "aaaaaaaaaaaaaaaaaaaa")
	f.diskRoom = 0
	f.deliver(job)
	f.advanceSeconds(90)
	f.runForSeconds(roomWaitSecondsMax)

	f.wantCompactionCounts(0, 1)
	f.wantJobFinished(job, nowMillis+(90+roomWaitSecondsMax)*1000+retryDelayMillis)
	removed := f.counters.RecordsRemoved.Load()
	written := f.counters.BytesWritten.Load()
	if removed == 0 || written >= valueBytes {
		t.Errorf("removed %d records and wrote %d bytes, want some removed and none written", removed, written)
	}

	f.diskRoom = math.MaxInt64
	f.deliver(f.newJob(2, ""))
	f.runForSeconds(2)
	f.wantCompactionCounts(1, 1)
}

func TestCleanerContinuesPassWhenRoomReturns(t *testing.T) {
	t.Parallel()
	f := newFixture(t, BytesPerSecondDefault)
	f.diskRoom = valueBytes / 2
	f.deliver(f.newJob(2, "abab"))
	f.runForSeconds(roomWaitSecondsMax - 1)
	f.wantCompactionCounts(0, 0)

	f.diskRoom = math.MaxInt64
	f.runForSeconds(3)
	f.wantCompactionCounts(1, 0)
	if removed := f.counters.RecordsRemoved.Load(); removed != 2 {
		t.Errorf("removed %d records, want 2", removed)
	}
}

func TestCleanerRateFollowsRoom(t *testing.T) {
	t.Parallel()
	for _, room := range []int64{5 * valueBytes, 15 * valueBytes} {
		f := newFixture(t, BytesPerSecondDefault)
		f.diskRoom = room
		f.deliver(f.newJob(2, "abcdefghijklmnopqrstuvwxyz"))
		f.runForSeconds(ticksToFillRoomMin)

		written := int64(f.counters.BytesWritten.Load())
		if written < room-2*valueBytes || written > room+2*valueBytes {
			t.Errorf("wrote %d bytes in %d ticks, want about the room of %d", written, ticksToFillRoomMin, room)
		}
	}
}

package broker

import (
	"strings"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/broker/request"
)

// applyWithoutStoring publishes a record that is not in memory, and returns the function that stores it.
func (f *fixture) applyWithoutStoring(value string) (store func()) {
	b := f.applyBatch(f.batch(value))
	f.replica.Status.Recent().Publish(f.machine)
	return func() { must(f.t, f.kv.Commit(b, true)) }
}

// A consumer may have seen the applied offsets in a read from memory.
func TestReadsOfStoreReportAppliedOffsets(t *testing.T) {
	withFixture(t, request.Config{}, func(t *testing.T, f *fixture) {
		f.storeRecords(strings.Split("abcdefgh", "")...)
		f.applyWithoutStoring("i")

		for _, from := range []raftcore.Offset{0, 8, 9} {
			c, err := f.led().Read(t.Context(), from, 1000)
			if err != nil || c.HighWatermark != 9 || c.LastStable != 9 {
				t.Errorf("Read(%d) = %+v, %v, want the end offsets 9", from, c.Chunk, err)
			}
		}

		d, err := f.led().DeferRead(t.Context(), 0, 200)
		if err != nil || d == nil || d.Bounds.HighWatermark != 9 || d.Bounds.LastStable != 9 {
			t.Errorf("DeferRead(0) = %+v, %v, want the end offsets 9", d, err)
		}
	})
}

func TestReadWaitsForAcknowledgedRecordThatLeftMemory(t *testing.T) {
	withFixture(t, request.Config{}, func(t *testing.T, f *fixture) {
		f.storeRecords("a")
		f.beforeWaitEnds = f.applyWithoutStoring("b")

		led := f.led()
		led.StoreDeadline = time.Now().Add(time.Second)
		if c, err := led.Read(t.Context(), 1, 1000); err != nil || valuesOf(t, c.Batches) != "b" {
			t.Errorf("Read(1) = %+v, %v, want the acknowledged record", c.Chunk, err)
		}
	})
}

package partition

import (
	"slices"
	"testing"

	"github.com/multiraftd/multiraftd/raftcore"
)

// uploadAllDue commits every object that is due, and returns their ends.
func (w *tieredFixture) uploadAllDue(r LocalRetention, now int64) (ends []raftcore.Offset) {
	for o := w.upload(r, 0, now, 1<<20); o != nil; o = w.upload(r, 0, now, 1<<20) {
		w.applyCommand(now, o.Command())
		ends = append(ends, o.Object.To())
	}
	return ends
}

// One record arrives per millisecond. Each limit keeps 30 of them, and objects span 20 ms.
func TestSteadyWritesGiveOneObjectPerSpan(t *testing.T) {
	batchBytes := int64(len(nonIdempotentBatch(1)))
	for name, r := range map[string]LocalRetention{
		"size limit": {Bytes: 30 * batchBytes},
		"time limit": {Millis: 30},
		"full disk":  {All: true},
	} {
		r.ObjectBytes, r.PartialAfterMillis = 1<<20, 19
		w := newTieredFixture(t)
		var ends []raftcore.Offset
		for now := int64(1); now <= 95; now++ {
			w.applyRaftEntry(now, nonIdempotentBatch(1))
			ends = append(ends, w.uploadAllDue(r, now)...)
		}

		want := []raftcore.Offset{20, 40, 60}
		if r.All {
			want = append(want, 80)
		}
		if !slices.Equal(ends, want) {
			t.Errorf("%s: the objects end at %v, want %v", name, ends, want)
		}
	}
}

// Retention deletes whole objects, so a longer span would keep the first records for too long.
func TestOldRecordsAreSplitByTime(t *testing.T) {
	w := newTieredFixture(t)
	for i := range int64(10) {
		w.applyRaftEntry(1+10*i, nonIdempotentBatch(1))
	}

	ends := w.uploadAllDue(LocalRetention{Millis: 1, ObjectBytes: 1 << 20, PartialAfterMillis: 35}, 1000)
	if want := []raftcore.Offset{4, 8, 10}; !slices.Equal(ends, want) {
		t.Errorf("the objects end at %v, want %v", ends, want)
	}
}

func TestIdlePartitionUploadsItsExcessOnce(t *testing.T) {
	w := newTieredFixture(t)
	for i := range int64(10) {
		w.applyRaftEntry(1+i, nonIdempotentBatch(1))
	}

	r := LocalRetention{Bytes: 3 * int64(len(nonIdempotentBatch(1))), ObjectBytes: 1 << 20, PartialAfterMillis: 50}
	for _, step := range []struct {
		now  int64
		want []raftcore.Offset
	}{{55, nil}, {61, []raftcore.Offset{7}}, {1000, nil}} {
		if ends := w.uploadAllDue(r, step.now); !slices.Equal(ends, step.want) {
			t.Errorf("at %d ms, the new objects end at %v, want %v", step.now, ends, step.want)
		}
	}
}

package capacity

import (
	"strings"
	"testing"
)

func TestSharesAddUp(t *testing.T) {
	for _, memory := range []int64{2 << 30, 4 << 30, 64 << 30} {
		var parts, bytes int64
		for _, s := range Shares {
			parts += s.Instances * s.Parts
			bytes += s.Instances * s.Of(memory)
		}
		if parts != Parts || bytes > memory {
			t.Errorf("the shares of %d bytes have %d parts and %d bytes, want %d parts", memory, parts, bytes, Parts)
		}
	}
}

func TestShareWithoutMemoryLimit(t *testing.T) {
	if state, buffer := Offsets.Of(0), AppendsInFlight.Of(0); state != 0 || buffer != 256*mib {
		t.Errorf("Of(0) = %d for state and %d for a buffer, want 0 and 256 MiB", state, buffer)
	}
}

func TestMeasureNamesLargestPattern(t *testing.T) {
	rank := func(r *Ranking) {
		r.Add("payments", 10)
		r.Add("anonymous.9e3779b9-7f4a", 45)
		r.Add("anonymous.abc6ef37-2fe9", 45)
	}
	if u := GroupCount.Measure(79, 100, rank); u.IsNearlyReached() || u.Cause != "" {
		t.Errorf("Measure(79, 100) = %+v, want no warning", u)
	}
	if u := GroupCount.Measure(80, 100, rank); !u.IsNearlyReached() || u.Cause != `"anonymous.*" accounts for 90%` {
		t.Errorf("Measure(80, 100) = %+v, want a warning about anonymous.*", u)
	}

	u := GroupCount.Measure(1, 1, func(r *Ranking) { r.Add("a\n"+strings.Repeat("b", 1000), 1) })
	if strings.Contains(u.Cause, "\n") || len(u.Cause) > 120 {
		t.Errorf("the cause is %q, want one short line", u.Cause)
	}
}

func TestFullestOmitsUnlimited(t *testing.T) {
	got := Fullest([]Usage{
		{UserCount, 5, 10, ""}, {OffsetMemory, 7, 0, ""}, {UserCount, 4, 5, ""}, {UserCount, 1, 5, ""},
	})
	if len(got) != 1 || got[0].Used != 4 {
		t.Errorf("Fullest() = %+v, want only 4 of 5 users", got)
	}
}

func TestSmallPartitionKeepsRoomForProducers(t *testing.T) {
	var n Node
	n.SmallestMemoryBytes.Store(512 * mib)
	n.Partitions.Store(100)
	n.ProducerBytes.Store(n.ProducerBytesMax())
	if !n.HasExcessProducers(mib, 100) || n.HasExcessProducers(1000, 100) {
		t.Error("a full node must refuse producers in a large partition, and only there")
	}
}

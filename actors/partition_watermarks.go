package actors

import (
	"slices"

	"github.com/multiraftd/multiraftd/raftcore"
)

// watermarkHistory records past values of the high watermark. It measures time in ticks, because
// record timestamps can stand still or jump. Ticks can arrive late but never early, so a sample is
// always at least as old as its tick count suggests.
type watermarkHistory struct {
	nowTicks int64             // ticks since the replica started
	samples  []watermarkSample // oldest first
}

type watermarkSample struct {
	tick          int64
	highWatermark raftcore.Offset
}

// sampleAgeToSpacingRatio sets how far apart old samples of the high watermark may be. The time
// between two samples may reach their age divided by this value. For example, samples that are 8
// hours old may be 1 hour apart. A few dozen samples therefore cover a week.
const sampleAgeToSpacingRatio = 8

// record adds a sample if the high watermark has changed. To limit memory use, it also drops old
// samples that are close in time to their neighbors.
func (w *watermarkHistory) record(high raftcore.Offset) {
	if n := len(w.samples); n > 0 && w.samples[n-1].highWatermark == high {
		return
	}

	w.samples = append(w.samples, watermarkSample{w.nowTicks, high})
	for i := 1; i < len(w.samples)-1; {
		before := w.samples[i-1].tick
		after := w.samples[i+1].tick
		if after-before <= (w.nowTicks-after)/sampleAgeToSpacingRatio {
			w.samples = slices.Delete(w.samples, i, i+1)
			continue
		}
		i++
	}
}

// highWatermarkTicksAgo returns the high watermark as it was the given number of ticks ago. The
// result may be slightly too low, and is 0 if the history does not reach back that far.
func (w *watermarkHistory) highWatermarkTicksAgo(ticks int64) raftcore.Offset {
	for i := len(w.samples) - 1; i >= 0; i-- {
		if w.samples[i].tick <= w.nowTicks-ticks {
			return w.samples[i].highWatermark
		}
	}
	return 0
}

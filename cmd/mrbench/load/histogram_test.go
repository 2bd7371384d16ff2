package load

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

func TestHistogramBucketWidth(t *testing.T) {
	for shift := range maxDurationBits + 4 {
		for _, v := range []uint64{1 << shift, 1<<shift + 1, 1<<shift - 1, 3 << shift / 2} {
			b := bucketIndex(v)
			if b == bucketCount-1 {
				if v < 1<<maxDurationBits {
					t.Errorf("bucketIndex(%d) = the overflow bucket, want a regular bucket", v)
				}
				continue
			}

			if edge := bucketUpperEdge(b); edge < v || float64(edge-v) > float64(v)/128 {
				t.Errorf("bucketIndex(%d) = %d with upper edge %d, want an edge from the value to 1/128 above it",
					v, b, edge)
			}
			if b > 0 && bucketUpperEdge(b-1) >= v {
				t.Errorf("bucketIndex(%d) = %d, want a lower bucket because the previous one reaches %d",
					v, b, bucketUpperEdge(b-1))
			}
		}
	}
}

func TestHistogramQuantileAccuracy(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	a := newHistogram()
	b := newHistogram()
	var values []time.Duration

	for i := range 20000 {
		d := time.Duration(math.Exp(rng.Float64() * 22))
		values = append(values, d)
		[]*histogram{a, b}[i%2].record(d)
	}

	a.merge(b)
	slices.Sort(values)
	for _, q := range []float64{0, 0.001, 0.5, 0.9, 0.99, 0.999, 1} {
		want := values[max(int(math.Ceil(q*float64(len(values))))-1, 0)]
		if got := a.quantile(q); got < want || float64(got-want) > float64(want)/128 {
			t.Errorf("quantile(%g) = %d, want %d or at most 1/128 more", q, got, want)
		}
	}

	if a.maxSample != values[len(values)-1] || a.sampleCount != 20000 {
		t.Errorf("the merged histogram has maximum %v and %d samples, want %v and 20000",
			a.maxSample, a.sampleCount, values[len(values)-1])
	}
}

func TestHistogramEmptyAndExtremeValues(t *testing.T) {
	h := newHistogram()
	if h.quantile(0.99) != 0 {
		t.Errorf("quantile(0.99) of an empty histogram = %v, want 0", h.quantile(0.99))
	}

	h.record(-1)
	h.record(time.Hour)
	if h.quantile(0.5) != 0 || h.quantile(0.99) != time.Hour {
		t.Errorf("p50 and p99 of the samples -1ns and 1h = %v and %v, want 0s and 1h",
			h.quantile(0.5), h.quantile(0.99))
	}
}

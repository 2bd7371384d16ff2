package mirror

import (
	"testing"
	"time"
)

func samplesEverySecond(megabytes ...int64) (samples []sample) {
	for i, mb := range megabytes {
		samples = append(samples, sample{time.Unix(int64(i), 0), mb * recordsPerMB})
	}
	return samples
}

func TestRatesExcludeStartUp(t *testing.T) {
	got, err := ratesOf(samplesEverySecond(0, 0, 0, 10, 20, 60, 100))
	if want := (catchUpRates{whole: 30, secondHalf: 40}); err != nil || *got != want {
		t.Errorf("ratesOf() = %+v, %v, want %+v", got, err, want)
	}
}

func TestRatesRejectShortCopy(t *testing.T) {
	got, err := ratesOf(samplesEverySecond(0, 10, 100))
	if err == nil {
		t.Errorf("ratesOf() = %+v, want an error", got)
	}
}

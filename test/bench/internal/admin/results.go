package admin

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

// These are the indexes of the two sizes.
const small, large = 0, 1

// A case is flagged beyond these limits.
const (
	growthMax     = 15
	flatGrowthMax = 2 // for a case whose work is the same at both sizes
	peerRatioMax  = 2

	// The steady producer counts as disturbed if its slowest write exceeds both limits.
	writeMillisMax     = 25
	writeAloneRatioMax = 3
)

// series holds the samples of one case on one system, by size and round. A failed series has no
// samples, so that a case that works only sometimes gets no result.
type series struct {
	samples [2][]sample
	err     error
}

func (s series) millis(size int) []float64 {
	return harness.Values(s.samples[size], func(s sample) float64 { return s.millis })
}

// median returns NaN if there are no samples.
func (s series) median(size int, value func(sample) float64) float64 {
	return harness.Median(harness.Values(s.samples[size], value))
}

func (s series) medianMillis(size int) float64 { return harness.Median(s.millis(size)) }

func (s series) growth() float64 { return s.medianMillis(large) / s.medianMillis(small) }

// ratioTo returns the geometric mean of the rounds' ratios, or NaN if a series has no samples.
func (s series) ratioTo(base series, size int) float64 {
	rounds := min(len(s.samples[size]), len(base.samples[size]))
	if rounds == 0 {
		return math.NaN()
	}

	ratio, _, _ := harness.RatioWithConfidenceInterval(s.millis(size)[:rounds], base.millis(size)[:rounds])
	return ratio
}

func (s series) writeMillis(size int) float64 {
	return s.median(size, func(s sample) float64 { return s.writeMillis })
}

func (s series) writeAloneMillis(size int) float64 {
	return s.median(size, func(s sample) float64 { return s.writeAloneMillis })
}

// results holds the series of one suite.
type results map[seriesKey]series

func (r results) add(key seriesKey, size int, s sample) {
	updated := r[key]
	updated.samples[size] = append(updated.samples[size], s)
	r[key] = updated
}

func (r results) fail(key seriesKey, err error) { r[key] = series{err: err} }

// failures leaves out those of the baseline, because an older build may lack an operation.
func (r results) failures() error {
	var failures []error
	for key, s := range r { // The failures are sorted below, so the order does not matter.
		if s.err != nil && key.system != baselineName {
			failures = append(failures, fmt.Errorf("%s on %s: %w", key.caseName, key.system, s.err))
		}
	}

	slices.SortFunc(failures, func(a, b error) int { return strings.Compare(a.Error(), b.Error()) })
	return errors.Join(failures...)
}

// row holds the results of a case.
type row struct {
	benchCase
	ours, ofPeer, ofBaseline series
}

func (r results) row(c benchCase) row {
	return row{c, r[seriesKey{c.name, harness.Multiraftd}], r[c.peerKey()], r[seriesKey{c.name, baselineName}]}
}

// findings returns the reasons for which a case is flagged.
func (r row) findings() (findings []string) {
	if len(r.ours.samples[large]) == 0 {
		return []string{"failed"}
	}
	if r.ofPeer.err != nil {
		findings = append(findings, "peer failed")
	}

	if growth := r.ours.growth(); growth > growthMax || r.isFlat && growth > flatGrowthMax {
		findings = append(findings, "grows")
	}

	// A write may take longer than it does alone, as long as the producer is not disturbed.
	isSlow := func(size int) bool { return !r.timesWrite && r.ours.ratioTo(r.ofPeer, size) > peerRatioMax }
	if isSlow(small) || isSlow(large) {
		findings = append(findings, "slow")
	}

	isDisturbed := func(size int) bool {
		return r.ours.writeMillis(size) > max(writeMillisMax, writeAloneRatioMax*r.ours.writeAloneMillis(size))
	}
	if isDisturbed(small) || isDisturbed(large) {
		findings = append(findings, "disturbs")
	}
	return findings
}

// goalResult returns the quantity that the case's goal limits. value is NaN if it was not measured.
func (r row) goalResult() (quantity string, value, limit float64) {
	switch {
	case r.goal.peerRatioMax > 0:
		return "Ratio to the peer", r.ours.ratioTo(r.ofPeer, large), r.goal.peerRatioMax
	case r.goal.baselineRatioMax > 0:
		return "Ratio to the baseline", r.ours.ratioTo(r.ofBaseline, large), r.goal.baselineRatioMax
	}
	return "Time, ms", r.ours.medianMillis(large), r.goal.millisMax
}

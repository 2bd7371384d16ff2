package soak

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

// achievedRateFractionMin is the share of the target rate that the cluster must acknowledge.
const achievedRateFractionMin = 0.98

// growthLimits lists the metrics that must not grow after the warm-up. A metric's growth is a
// ratio: its value in the last third of the samples, divided by its value in the first third. Each
// entry limits the growth of the median and the growth of the maximum.
//
// A limit of 0 means that the ratio is reported but not enforced. That suits maximums that a single
// slow fsync can determine.
var growthLimits = []struct {
	name                            string
	column                          column
	medianRatioMax, maximumRatioMax float64
}{
	{"Memory, MiB", memoryMiB, 1.10, 1.25},
	{"Disk, MiB", diskMiB, 1.10, 1.25},
	{"Produce p99 per window, ms", p99Millis, 1.33, 0},
	{"Transactional produce p99 per window, ms", transactionalP99Millis, 1.33, 0},
	{"Goroutines", goroutines, 1.25, 0},
	{"Open files", openFiles, 1.25, 0},
}

// countersThatMustIncrease lists the cumulative counters that must increase during both the first
// and the last third of the samples.
var countersThatMustIncrease = []struct {
	name   string
	column column
}{
	{"Compaction passes", compactionPasses},
	{"Records removed by compaction", compactedRecords},
	{"Offsets deleted by retention, topic events", eventsTopicDeletedRecords},
	{"Offsets deleted by retention, topic orders", ordersTopicDeletedRecords},
	{"Transactions committed", transactionsCommitted},
	{"Transactions aborted", transactionsAborted},
	{"Offset commits", offsetCommits},
}

// summary compares the first and the last third of the samples taken after the warm-up.
type summary struct {
	firstThird, lastThird []sample
	unmetRequirements     []string // names of the requirements that are not met
}

// summarize checks that resource use and latency stay flat after the warm-up. It compares the first
// third of the samples with the last third, and needs at least two samples in each. It returns the
// comparison as Markdown tables, and an error that names any unmet requirements.
func summarize(steady []sample, targetRate float64) (string, error) {
	third := len(steady) / 3
	s := summary{firstThird: steady[:third], lastThird: steady[len(steady)-third:]}
	text := s.growthTable() + s.activityTable(targetRate)
	if len(s.unmetRequirements) > 0 {
		return text, fmt.Errorf("requirements not met: %s", strings.Join(s.unmetRequirements, "; "))
	}
	return text, nil
}

// recordResult records whether the named requirement is met, and returns the text for the last cell
// of its table row.
func (s *summary) recordResult(name string, met bool) string {
	if !met {
		s.unmetRequirements = append(s.unmetRequirements, name)
	}
	return harness.YesOrNo(met)
}

func (s *summary) growthTable() string {
	var table harness.Table
	format := harness.FormatNumber
	for _, rule := range growthLimits {
		firstMedian, firstMaximum := medianAndMaximum(s.firstThird, rule.column)
		lastMedian, lastMaximum := medianAndMaximum(s.lastThird, rule.column)
		medianRatio := lastMedian / firstMedian
		maximumRatio := lastMaximum / firstMaximum
		flat := medianRatio <= rule.medianRatioMax && !math.IsInf(firstMedian, 1)
		maximumLimit := "none"
		if rule.maximumRatioMax > 0 {
			flat, maximumLimit = flat && maximumRatio <= rule.maximumRatioMax, format(rule.maximumRatioMax)
		}

		table.Add(rule.name, format(firstMedian)+" / "+format(firstMaximum),
			format(lastMedian)+" / "+format(lastMaximum),
			fmt.Sprintf("%.2f / %.2f", medianRatio, maximumRatio), format(rule.medianRatioMax)+" / "+maximumLimit,
			s.recordResult(rule.name, flat))
	}

	return table.Markdown(
		"Median / maximum after the warm-up. A measurement is flat if its ratios are within the limits.",
		"Measurement", "First third", "Last third", "Ratio", "Limit", "Flat")
}

func (s *summary) activityTable(targetRate float64) string {
	var table harness.Table
	addRow := func(name string, first, last float64, requirement string, met bool) {
		table.Add(name, fmt.Sprintf("%.0f", first), fmt.Sprintf("%.0f", last), requirement, s.recordResult(name, met))
	}
	rate := func(samples []sample) float64 {
		return counterIncrease(samples, acknowledgedRecords) / counterIncrease(samples, elapsedSeconds)
	}
	rateMin := achievedRateFractionMin * targetRate
	addRow("Records/s", rate(s.firstThird), rate(s.lastThird), fmt.Sprintf("At least %.0f", rateMin),
		min(rate(s.firstThird), rate(s.lastThird)) >= rateMin)

	for _, a := range countersThatMustIncrease {
		first := counterIncrease(s.firstThird, a.column)
		last := counterIncrease(s.lastThird, a.column)
		addRow(a.name, first, last, "More than 0", min(first, last) > 0)
	}

	addRow("Failed compaction passes",
		counterIncrease(s.firstThird, compactionFailures), counterIncrease(s.lastThird, compactionFailures),
		"None in the whole run", s.lastThird[len(s.lastThird)-1][compactionFailures] == 0)
	return table.Markdown("Activity after the warm-up.", "Measurement", "First third", "Last third",
		"Requirement", "Met")
}

func medianAndMaximum(samples []sample, c column) (median, maximum float64) {
	var values []float64
	for _, s := range samples {
		values = append(values, s[c])
	}
	return harness.Median(values), slices.Max(values)
}

// counterIncrease returns how much the cumulative counter c has grown from the first sample to the
// last.
func counterIncrease(samples []sample, c column) float64 {
	return samples[len(samples)-1][c] - samples[0][c]
}

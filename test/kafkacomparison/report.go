package main

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/multiraftd/multiraftd/test/kafkabench"
	"github.com/multiraftd/multiraftd/test/trial"
)

// row describes one line of the results table, and the corresponding bar of the chart.
type row struct {
	label, unit    string
	metric         string // the measurement that the row shows, as a key in caseResult.Samples
	higherIsBetter bool

	// baseMetric optionally names a second metric. The row then shows, for Kafka and multiraftd
	// separately, the value of metric divided by the value of baseMetric.
	baseMetric string
	// roundedDown is true if the measured values were rounded down to integers. The ratio then adds
	// 0.5 to each value, which corrects the bias and avoids a division by 0.
	roundedDown bool
	// goal is the target for the row's ratio, or 0 if there is none. Without baseMetric, the ratio
	// is multiraftd's value divided by Kafka's. With baseMetric, it is multiraftd's metric divided
	// by multiraftd's baseMetric.
	goal float64
}

// estimate is the geometric mean of the per-round ratios of two measurements, with its 95%
// confidence interval. After a single round, the interval runs from 0 to infinity.
type estimate struct{ ratio, low, high float64 }

// estimateRatio returns the ratio of the measured samples to the base samples. It returns nil
// unless both slices have the same nonzero length and only positive values.
func estimateRatio(measured, base []float64) *estimate {
	if len(measured) == 0 || len(measured) != len(base) || min(slices.Min(measured), slices.Min(base)) <= 0 {
		return nil
	}
	ratio, low, high := trial.RatioWithConfidence(measured, base)
	return &estimate{ratio, low, high}
}

func (e *estimate) hasInterval() bool { return !math.IsInf(e.high, 1) }

func (e *estimate) String() string {
	switch {
	case e == nil:
		return ""
	case !e.hasInterval():
		return trial.FormatThreeDigits(e.ratio)
	}
	return fmt.Sprintf("%s (%s to %s)", trial.FormatThreeDigits(e.ratio), trial.FormatThreeDigits(e.low), trial.FormatThreeDigits(e.high))
}

// measuredRow is a row of the report, together with the benchmark results that it shows.
type measuredRow struct {
	row
	result caseResult
}

func (r *results) rows() (rows []measuredRow) {
	for _, c := range allCases {
		if i := slices.IndexFunc(r.Cases, func(result caseResult) bool { return result.Name == c.name }); i >= 0 {
			for _, row := range c.rows {
				rows = append(rows, measuredRow{row, r.Cases[i]})
			}
		}
	}
	return rows
}

func (r measuredRow) relativeToBase(system string) *estimate {
	return estimateRatio(r.result.Samples[system][r.metric], r.result.Samples[system][r.baseMetric])
}

// comparedValues returns a system's value for each round, adjusted for use in the ratio. If the row
// has a baseMetric, the value is divided by it. If the row's values were rounded down, 0.5 is
// added.
func (r measuredRow) comparedValues(system string) []float64 {
	if r.baseMetric != "" && r.relativeToBase(system) == nil {
		return nil
	}
	values := slices.Clone(r.result.Samples[system][r.metric])
	for i := range values {
		if r.baseMetric != "" {
			values[i] /= r.result.Samples[system][r.baseMetric][i]
		}
		if r.roundedDown {
			values[i] += 0.5
		}
	}
	return values
}

// ratio returns multiraftd's value divided by Kafka's. It returns nil if the benchmark case failed
// or a value is missing.
func (r measuredRow) ratio() *estimate {
	if r.result.Error != "" {
		return nil
	}
	return estimateRatio(r.comparedValues(multiraftd), r.comparedValues(kafka))
}

func (r measuredRow) formatValue(system string) string {
	if r.baseMetric != "" {
		return r.relativeToBase(system).String()
	}
	median := trial.Median(r.result.Samples[system][r.metric])
	if r.roundedDown && !math.IsNaN(median) {
		return fmt.Sprint(median)
	}
	return groupThousands(kafkabench.FormatNumber(median))
}

// groupThousands inserts commas into an integer, and returns other numbers unchanged.
func groupThousands(number string) string {
	if len(number) <= 3 || strings.Contains(number, ".") {
		return number
	}
	return groupThousands(number[:len(number)-3]) + "," + number[len(number)-3:]
}

func (r row) formatGoal() string {
	switch {
	case r.goal == 0:
		return ""
	case r.baseMetric != "":
		return fmt.Sprintf("multiraftd at least %.2g", r.goal)
	case r.higherIsBetter:
		return fmt.Sprintf("at least %.2g", r.goal)
	}
	return fmt.Sprintf("at most %.2g", r.goal)
}

func (r row) meetsGoal(ratio float64) bool {
	if r.higherIsBetter {
		return ratio >= r.goal
	}
	return ratio <= r.goal
}

func (r measuredRow) formatOutcome() string {
	e := r.ratio()
	if r.baseMetric != "" {
		e = r.relativeToBase(multiraftd)
	}
	if r.goal == 0 || e == nil {
		return ""
	}
	outcome := "missed"
	if r.meetsGoal(e.ratio) {
		outcome = "met"
	}
	if e.hasInterval() && r.meetsGoal(e.low) != r.meetsGoal(e.high) {
		outcome += ", but the interval includes the goal"
	}
	return outcome
}

// markdown returns the benchmark results as a Markdown table followed by notes, or "" if there are
// no results.
func (r *results) markdown() string {
	var table kafkabench.Table
	var notes []string
	for _, row := range r.rows() {
		label := row.label
		if row.unit != "" {
			label += " (" + row.unit + ")"
		}
		if row.result.Error != "" {
			table.Add(label, "", "", "", row.formatGoal(), "failed")
		} else {
			table.Add(label, row.formatValue(multiraftd), row.formatValue(kafka), row.ratio().String(), row.formatGoal(), row.formatOutcome())
		}
		for _, note := range row.notes() {
			if !slices.Contains(notes, note) {
				notes = append(notes, note)
			}
		}
	}
	return table.Markdown("Medians of the rounds. The ratio is multiraftd's value divided by Kafka's, with its 95% confidence interval.",
		"Case", "multiraftd", "Kafka", "Ratio", "Goal", "Result") + strings.Join(notes, "")
}

// notes returns the row's footnotes, as Markdown list items to print below the table.
func (r measuredRow) notes() (notes []string) {
	add := func(format string, args ...any) { notes = append(notes, "- "+fmt.Sprintf(format, args...)+"\n") }
	if r.result.Error != "" {
		firstLine, _, _ := strings.Cut(r.result.Error, "\n")
		add("The case %s failed: %q", r.result.Name, firstLine)
		return notes
	}
	rounds := max(len(r.result.Samples[multiraftd][r.metric]), len(r.result.Samples[kafka][r.metric]))
	add("Rounds: %d. Scale: %g.", rounds, r.result.Scale)
	if r.roundedDown {
		add("e2e-latency rounds its percentiles down to whole milliseconds, so their ratios add 0.5 ms to both values.")
	}
	if r.result.Note != "" {
		add("%s", r.result.Note)
	}
	return notes
}

package kafka

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

// row describes one line of the results table, and the corresponding bar of the chart.
type row struct {
	label, unit    string
	metric         string // the measurement that the row shows, as a key in caseResult.Samples
	higherIsBetter bool

	// divisorMetric optionally names a second metric. The row then shows, for each system
	// separately, the value of metric divided by the value of divisorMetric.
	divisorMetric string
	// valuesAreRoundedDown is true if the measured values were rounded down to integers. The ratio
	// then adds 0.5 to each value, which corrects the bias and avoids a division by 0.
	valuesAreRoundedDown bool
	// isNeutral is true if neither a higher nor a lower value is better. The chart omits the row.
	isNeutral bool
}

// ratioEstimate is the geometric mean of the per-round ratios of two measurements, with its 95%
// confidence interval. After a single round, the interval runs from 0 to infinity.
type ratioEstimate struct{ ratio, low, high float64 }

// estimateRatio returns the ratio of the measured samples to the base samples. It returns nil
// unless both slices have the same nonzero length and only positive values.
func estimateRatio(measured, base []float64) *ratioEstimate {
	if len(measured) == 0 || len(measured) != len(base) || min(slices.Min(measured), slices.Min(base)) <= 0 {
		return nil
	}
	ratio, low, high := harness.RatioWithConfidenceInterval(measured, base)
	return &ratioEstimate{ratio, low, high}
}

func (e *ratioEstimate) hasInterval() bool { return !math.IsInf(e.high, 1) }

func (e *ratioEstimate) String() string {
	switch {
	case e == nil:
		return ""
	case !e.hasInterval():
		return harness.FormatSignificantDigits(e.ratio)
	}
	return fmt.Sprintf("%s (%s to %s)",
		harness.FormatSignificantDigits(e.ratio), harness.FormatSignificantDigits(e.low),
		harness.FormatSignificantDigits(e.high))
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

func (r measuredRow) ratioToDivisorMetric(system string) *ratioEstimate {
	return estimateRatio(r.result.Samples[system][r.metric], r.result.Samples[system][r.divisorMetric])
}

// valuesForRatio returns a system's value for each round, adjusted for use in the ratio. If the row
// has a divisorMetric, the value is divided by it. If the row's values were rounded down, 0.5 is
// added.
func (r measuredRow) valuesForRatio(system string) []float64 {
	if r.divisorMetric != "" && r.ratioToDivisorMetric(system) == nil {
		return nil
	}

	values := slices.Clone(r.result.Samples[system][r.metric])
	for i := range values {
		if r.divisorMetric != "" {
			values[i] /= r.result.Samples[system][r.divisorMetric][i]
		}
		if r.valuesAreRoundedDown {
			values[i] += 0.5
		}
	}

	return values
}

// ratioTo returns multiraftd's value divided by another system's. It returns nil if the benchmark case
// failed or a value is missing.
func (r measuredRow) ratioTo(system string) *ratioEstimate {
	if r.result.Error != "" {
		return nil
	}
	return estimateRatio(r.valuesForRatio(multiraftd), r.valuesForRatio(system))
}

func (r measuredRow) formatValue(system string) string {
	if r.divisorMetric != "" {
		return r.ratioToDivisorMetric(system).String()
	}
	median := harness.Median(r.result.Samples[system][r.metric])
	if r.valuesAreRoundedDown && !math.IsNaN(median) {
		return fmt.Sprint(median)
	}
	return addThousandsSeparators(harness.FormatNumber(median))
}

// addThousandsSeparators inserts commas into an integer, and returns other numbers unchanged.
func addThousandsSeparators(number string) string {
	if len(number) <= 3 || strings.Contains(number, ".") {
		return number
	}
	return addThousandsSeparators(number[:len(number)-3]) + "," + number[len(number)-3:]
}

// markdown returns the benchmark results as a Markdown table followed by notes, or "" if there are
// no results.
func (r *results) markdown() string {
	header := []string{"Case", "multiraftd", "Kafka", "Ratio", "Kafka with fsync", "Ratio"}
	if slices.ContainsFunc(r.Cases, func(c caseResult) bool { return c.Samples[baseline] != nil }) {
		header = append(header, "Ratio to the baseline")
	}

	var table harness.Table
	var notes []string
	for _, row := range r.rows() {
		label := row.label
		if row.unit != "" {
			label += " (" + row.unit + ")"
		}

		cells := []string{"failed", "", "", "", "", ""}
		if row.result.Error == "" {
			cells = []string{
				row.formatValue(multiraftd), row.formatValue(kafka), row.ratioTo(kafka).String(),
				row.formatValue(kafkaFsync), row.ratioTo(kafkaFsync).String(), row.ratioTo(baseline).String(),
			}
		}
		table.Add(label, cells[:len(header)-1]...)

		for _, note := range row.notes() {
			if !slices.Contains(notes, note) {
				notes = append(notes, note)
			}
		}
	}

	return table.Markdown(
		"Medians of the rounds. A ratio is multiraftd's value divided by Kafka's, with its 95% confidence interval.",
		header...) + strings.Join(notes, "")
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
	if r.valuesAreRoundedDown {
		add("e2e-latency rounds its percentiles down to whole milliseconds, so their ratios add 0.5 ms to both values.")
	}
	if r.result.Note != "" {
		add("%s", r.result.Note)
	}
	return notes
}

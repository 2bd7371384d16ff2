package kafkabench

import (
	"fmt"
	"math"
	"strings"

	"github.com/multiraftd/multiraftd/test/trial"
)

// Table is the rows of a Markdown table.
type Table [][]string

// Add appends a row, unless all its values are empty.
func (t *Table) Add(name string, values ...string) {
	if strings.Join(values, "") != "" {
		*t = append(*t, append([]string{name}, values...))
	}
}

// AddRatioGoal appends a row with the limit, the ratio of the paired samples, and whether it meets
// the goal. It does nothing if either has no samples.
func (t *Table) AddRatioGoal(name, limit string, measured, base []float64, meets func(ratio float64) bool) {
	formatted := FormatRatio(measured, base)
	if formatted == "" {
		return
	}
	ratio, low, high := ratioOfPairs(measured, base)
	met := YesOrNo(meets(ratio))
	if meets(low) != meets(high) {
		met += ", but the confidence interval includes the limit"
	}
	t.Add(name, limit, formatted, met)
}

// Markdown returns the table below a title, or "" if it has no rows.
func (t *Table) Markdown(title string, header ...string) string {
	if len(*t) == 0 {
		return ""
	}
	text := fmt.Sprintf("%s\n\n| %s |\n%s|\n", title, strings.Join(header, " | "), strings.Repeat("|---", len(header)))
	for _, row := range *t {
		text += "| " + strings.Join(row, " | ") + " |\n"
	}
	return text + "\n"
}

// FormatNumber returns "" for NaN, which stands for a value that was not measured.
func FormatNumber(v float64) string {
	if math.IsNaN(v) {
		return ""
	}
	return trial.FormatThreeDigits(v)
}

// FormatRatio returns the ratio of paired samples, with its confidence interval if there is one. It
// returns "" if either has no samples.
func FormatRatio(measured, base []float64) string {
	if len(measured) == 0 || len(base) == 0 {
		return ""
	}
	ratio, low, high := ratioOfPairs(measured, base)
	if math.IsInf(high, 1) {
		return fmt.Sprintf("%.3f", ratio)
	}
	return fmt.Sprintf("%.3f (%.3f to %.3f)", ratio, low, high)
}

// ratioOfPairs ignores the sample of a round that failed before its other half was measured.
func ratioOfPairs(measured, base []float64) (ratio, low, high float64) {
	n := min(len(measured), len(base))
	return trial.RatioWithConfidence(measured[:n], base[:n])
}

// YesOrNo formats whether a goal is met.
func YesOrNo(yes bool) string {
	if yes {
		return "yes"
	}
	return "no"
}

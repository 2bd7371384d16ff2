package harness

import (
	"fmt"
	"math"
	"strings"
)

// Table holds the rows of a Markdown table.
type Table [][]string

// Add appends a row with a name and values. It skips the row if all values are empty strings.
func (t *Table) Add(name string, values ...string) {
	if strings.Join(values, "") != "" {
		*t = append(*t, append([]string{name}, values...))
	}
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

// FormatNumber formats v for a table. It returns "" for NaN, which stands for a value that was not
// measured.
func FormatNumber(v float64) string {
	if math.IsNaN(v) {
		return ""
	}
	return FormatSignificantDigits(v)
}

// FormatRatio returns the ratio of the measured samples to the base samples, with its confidence
// interval if there is one. The samples are paired by index. It returns "" if either slice is
// empty.
func FormatRatio(measured, base []float64) string {
	if len(measured) == 0 || len(base) == 0 {
		return ""
	}
	ratio, low, high := pairedSampleRatio(measured, base)
	if math.IsInf(high, 1) {
		return fmt.Sprintf("%.3f", ratio)
	}
	return fmt.Sprintf("%.3f (%.3f to %.3f)", ratio, low, high)
}

// pairedSampleRatio returns the ratio of the measured samples to the base samples, and its
// confidence interval. If a failed round has left one slice longer, the extra samples are ignored.
func pairedSampleRatio(measured, base []float64) (ratio, low, high float64) {
	n := min(len(measured), len(base))
	return RatioWithConfidenceInterval(measured[:n], base[:n])
}

// YesOrNo formats whether a goal is met.
func YesOrNo(yes bool) string {
	if yes {
		return "yes"
	}
	return "no"
}

package speed

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

// result holds the values of one system in one round, in the order of the table's rows.
type result []namedValue

type namedValue struct {
	row   string
	value float64
}

func (r *result) add(row string, value float64) { *r = append(*r, namedValue{row, value}) }

// get returns NaN if the system has no value in the row.
func (r result) get(row string) float64 {
	for _, v := range r {
		if v.row == row {
			return v.value
		}
	}
	return math.NaN()
}

// String returns the values for the progress log.
func (r result) String() string {
	var text strings.Builder
	for _, v := range r {
		fmt.Fprintf(&text, "\n\t%s: %s", v.row, harness.FormatSignificantDigits(v.value))
	}
	return text.String()
}

// markdown returns a table with each system's medians, and the ratios of the first system to the others.
func markdown(title string, all []series) string {
	if len(all) == 0 {
		return ""
	}

	header := []string{"Measurement"}
	for _, s := range all {
		header = append(header, s.Label())
	}
	for _, s := range all[1:] {
		header = append(header, fmt.Sprintf("Ratio to %s (95%% interval)", s.Name))
	}

	var table harness.Table
	for _, row := range rowNames(all) {
		value := func(r *result) float64 { return r.get(row) }

		var cells []string
		for _, s := range all {
			cells = append(cells, s.FormatMedian(value))
		}
		for _, s := range all[1:] {
			ratio := "-"
			if isAlwaysPositive(all[0], row) && isAlwaysPositive(s, row) {
				ratio = all[0].FormatRatioTo(s, value)
			}
			cells = append(cells, ratio)
		}
		table.Add(row, cells...)
	}
	return table.Markdown(title, header...)
}

func rowNames(all []series) (rows []string) {
	for _, s := range all {
		for _, r := range s.Rounds {
			if r == nil {
				continue
			}
			for _, v := range *r {
				if !slices.Contains(rows, v.row) {
					rows = append(rows, v.row)
				}
			}
		}
	}
	return rows
}

// isAlwaysPositive reports whether the row's values can be part of a geometric mean.
func isAlwaysPositive(s series, row string) bool {
	return !slices.ContainsFunc(s.Rounds, func(r *result) bool { return r != nil && !(r.get(row) > 0) })
}

// mergeSeries adds the values in more to the same system and round in all. No round may have failed.
func mergeSeries(all, more []series) []series {
	for _, s := range more {
		i := slices.IndexFunc(all, func(known series) bool { return known.Name == s.Name })
		if i < 0 {
			all = append(all, s)
			continue
		}

		for round, r := range s.Rounds {
			*all[i].Rounds[round] = append(*all[i].Rounds[round], *r...)
		}
	}
	return all
}

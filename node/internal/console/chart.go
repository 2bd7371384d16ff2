package console

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/multiraftd/multiraftd/internal/units"
)

// Size of a chart, in SVG user units.
const (
	chartWidth  = 600
	chartHeight = 60
)

// svgLength is a length or coordinate in SVG user units.
type svgLength float64

// String formats the length for an SVG attribute.
func (u svgLength) String() string { return strconv.FormatFloat(float64(u), 'f', 1, 64) }

// chart is the template data of a line chart of up to one hour.
type chart struct {
	Title, Unit string
	Note        string // if set, the reason why there is no chart
	Lines       []chartLine
	Gaps        []chartGap
	// Latest is unknownSample if the latest sample is missing.
	Peak, Latest float64
	From, To     time.Time
}

// Format returns a sample with its unit.
func (c chart) Format(sample float64) string {
	if sample == 1 {
		return "1 " + strings.Replace(c.Unit, "records", "record", 1)
	}
	return formatRate(sample) + " " + c.Unit
}

// chartLine draws consecutive samples. It holds the points of an SVG polyline and polygon.
type chartLine struct{ Line, Area string }

// chartGap marks consecutive samples that are missing.
type chartGap struct{ X, Width svgLength }

// newChart plots samples, of which the last one was taken at the time end.
func newChart(title, unit string, samples []float64, end time.Time) chart {
	c := chart{Title: title, Unit: unit}
	if len(samples) == 0 {
		c.Note = "No samples yet. The node takes one every " + units.FormatRoundedDuration(chartSampleInterval) + "."
		return c
	}

	c.Peak, c.Latest = slices.Max(samples), samples[len(samples)-1]
	c.From, c.To = end.Add(-time.Duration(len(samples))*chartSampleInterval), end
	step := chartWidth / float64(len(samples))

	for from, to := 0, 0; from < len(samples); from = to {
		isGap := samples[from] == unknownSample
		for to < len(samples) && (samples[to] == unknownSample) == isGap {
			to++
		}

		if left := float64(from) * step; isGap {
			c.Gaps = append(c.Gaps, chartGap{svgLength(left), svgLength(float64(to-from) * step)})
		} else {
			c.Lines = append(c.Lines, newChartLine(samples[from:to], left, step, c.Peak))
		}
	}
	return c
}

// newChartLine puts each sample in the middle of its step, and extends the line to the edges of the
// first and last step, so that a single sample is visible too.
func newChartLine(samples []float64, left, step, peak float64) chartLine {
	point := func(x, value float64) string {
		return fmt.Sprintf("%.1f,%.1f", x, chartHeight-1-(chartHeight-2)*value/cmp.Or(peak, 1))
	}

	points := []string{point(left, samples[0])}
	for i, value := range samples {
		points = append(points, point(left+(float64(i)+0.5)*step, value))
	}

	right := left + float64(len(samples))*step
	line := strings.Join(append(points, point(right, samples[len(samples)-1])), " ")
	return chartLine{line, point(left, 0) + " " + line + " " + point(right, 0)}
}

package console

import (
	"fmt"
	"strconv"
	"strings"
	"time"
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

// rateChart is a line chart of the append rate over the last minutes.
type rateChart struct {
	LinePoints, AreaPoints string // for an SVG polyline and polygon; empty without data
	PeakRate, CurrentRate  float64
	TimeSpan               string
}

// newRateChart plots append rates, with the latest on the right.
func newRateChart(values []float64) rateChart {
	if len(values) < 2 {
		return rateChart{}
	}

	c := rateChart{
		CurrentRate: values[len(values)-1],
		TimeSpan:    formatDuration(time.Duration(len(values)) * sampleInterval),
	}
	for _, v := range values {
		c.PeakRate = max(c.PeakRate, v)
	}

	if c.PeakRate == 0 {
		return rateChart{}
	}

	var points []string
	for i, v := range values {
		x := float64(i) * chartWidth / float64(len(values)-1)
		y := chartHeight - 2 - (chartHeight-6)*v/max(c.PeakRate, 1)
		points = append(points, fmt.Sprintf("%.1f,%.1f", x, y))
	}

	c.LinePoints = strings.Join(points, " ")
	c.AreaPoints = fmt.Sprintf("0,%d %s %d,%d", chartHeight, c.LinePoints, chartWidth, chartHeight)
	return c
}

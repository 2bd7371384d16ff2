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

// chart is a line chart of the append rate over the last minutes.
type chart struct {
	Line, Area string // points of an SVG polyline and polygon; empty if there is no data
	Most, Now  float64
	Minutes    string
}

// newChart plots values, with the latest on the right.
func newChart(values []float64) chart {
	if len(values) < 2 {
		return chart{}
	}
	c := chart{Now: values[len(values)-1], Minutes: formatDuration(time.Duration(len(values)) * sampleInterval)}
	for _, v := range values {
		c.Most = max(c.Most, v)
	}
	if c.Most == 0 {
		return chart{}
	}
	var points []string
	for i, v := range values {
		x := float64(i) * chartWidth / float64(len(values)-1)
		y := chartHeight - 2 - (chartHeight-6)*v/max(c.Most, 1)
		points = append(points, fmt.Sprintf("%.1f,%.1f", x, y))
	}
	c.Line = strings.Join(points, " ")
	c.Area = fmt.Sprintf("0,%d %s %d,%d", chartHeight, c.Line, chartWidth, chartHeight)
	return c
}

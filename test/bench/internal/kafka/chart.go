package kafka

import (
	"fmt"
	"html"
	"math"
	"strings"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

// The chart's layout, in pixels.
const (
	chartWidth      = 880
	chartMargin     = 20
	labelsRightEdge = 330
	plotLeft        = 345
	plotRight       = 795
	plotTop         = 100
	rowHeight       = 24
	barHeight       = 14
	footerHeight    = 56

	// axisLog2Max limits the axis to the range from 1/64 to 64.
	axisLog2Max = 6
)

// The chart has an opaque background, so that it is legible on both light and dark pages. Blue and
// orange stay distinct for color-blind readers.
const (
	colorBackground      = "#ffffff"
	colorText            = "#1f2328"
	colorMuted           = "#59636e"
	colorGrid            = "#d8dee4"
	colorBetterThanKafka = "#54a0f0"
	colorWorseThanKafka  = "#f0883e"
)

// bar is one row of the chart, and shows the ratio of a multiraftd result to Kafka's. For a metric
// where lower is better, the ratio is inverted, so that above 1 always favors multiraftd.
type bar struct {
	label string
	ratioEstimate
}

func (r *results) bars() (bars []bar) {
	for _, row := range r.rows() {
		e := row.ratioTo(kafka)
		if e == nil || row.isNeutral {
			continue
		}

		b := bar{label: row.label, ratioEstimate: *e}
		if !row.higherIsBetter {
			b.ratioEstimate = ratioEstimate{1 / e.ratio, 1 / e.high, 1 / e.low}
		}

		bars = append(bars, b)
	}
	return bars
}

// logAxis is a logarithmic chart axis that runs from 2^minExponent to 2^maxExponent.
type logAxis struct{ minExponent, maxExponent float64 }

// newLogAxis returns an axis that covers the ratios and confidence intervals of all bars. A
// very wide interval counts only from ratio/2 to 2*ratio.
func newLogAxis(bars []bar) logAxis {
	a := logAxis{-1, 1}
	for _, b := range bars {
		a.minExponent = min(a.minExponent, math.Floor(math.Log2(max(b.low, b.ratio/2))))
		a.maxExponent = max(a.maxExponent, math.Ceil(math.Log2(min(b.high, b.ratio*2))))
	}
	return logAxis{max(a.minExponent, -axisLog2Max), min(a.maxExponent, axisLog2Max)}
}

// xPosition returns the horizontal position of a ratio in the chart. A ratio outside the axis gets
// the position of the nearest end.
func (a logAxis) xPosition(ratio float64) float64 {
	fraction := (math.Log2(ratio) - a.minExponent) / (a.maxExponent - a.minExponent)
	return plotLeft + min(max(fraction, 0), 1)*(plotRight-plotLeft)
}

// svgWriter collects the elements of an SVG image.
type svgWriter struct{ strings.Builder }

func (w *svgWriter) element(format string, args ...any) { fmt.Fprintf(w, format+"\n", args...) }

func (w *svgWriter) text(x, y float64, anchor, color, text string) {
	w.element(`<text x="%.1f" y="%.1f" text-anchor="%s" fill="%s">%s</text>`,
		x, y, anchor, color, html.EscapeString(text))
}

func (w *svgWriter) line(x1, y1, x2, y2 float64, color string) {
	w.element(`<line x1="%.1f" y1="%.1f" x2="%.1f" y2="%.1f" stroke="%s"/>`, x1, y1, x2, y2, color)
}

// box draws a bar between two x positions, centered on y.
func (w *svgWriter) box(x1, x2, y float64, color string) {
	w.element(`<rect x="%.1f" y="%.1f" width="%.1f" height="%d" fill="%s"/>`,
		min(x1, x2), y-barHeight/2, math.Abs(x2-x1), barHeight, color)
}

// chart returns an SVG image of the ratios, or "" if no row has a ratio.
func (r *results) chart() string {
	bars := r.bars()
	if len(bars) == 0 {
		return ""
	}

	const title = "multiraftd compared with Apache Kafka"
	axis := newLogAxis(bars)
	plotBottom := float64(plotTop + len(bars)*rowHeight)
	var w svgWriter
	w.element(
		`<svg xmlns="http://www.w3.org/2000/svg" width="%[1]d" height="%[2]g" viewBox="0 0 %[1]d %[2]g" role="img" `+
			`font-family="Helvetica, Arial, sans-serif" font-size="13">`, chartWidth, plotBottom+footerHeight)
	w.element(`<title>%s</title>`, title)
	w.element(`<rect width="100%%" height="100%%" rx="6" fill="%s"/>`, colorBackground)
	w.element(`<text x="%d" y="32" font-size="17" font-weight="bold" fill="%s">%s</text>`,
		chartMargin, colorText, title)
	w.text(chartMargin, 53, "start", colorMuted, "multiraftd fsyncs every record on a majority of the replicas. "+
		"Kafka has its default setting, and does not fsync.")
	w.drawLegend(80)

	for exponent := axis.minExponent; exponent <= axis.maxExponent; exponent++ {
		x := axis.xPosition(math.Exp2(exponent))
		label := fmt.Sprint(math.Exp2(exponent))
		if exponent < 0 {
			label = fmt.Sprint("1/", math.Exp2(-exponent))
		}
		w.line(x, plotTop, x, plotBottom, colorGrid)
		w.text(x, plotBottom+17, "middle", colorMuted, label)
	}

	w.text((plotLeft+plotRight)/2, plotBottom+39, "middle", colorMuted,
		"Factor by which multiraftd is better (log scale)")
	w.line(axis.xPosition(1), plotTop, axis.xPosition(1), plotBottom, colorText)
	for i, b := range bars {
		w.drawBar(b, axis, plotTop+(float64(i)+0.5)*rowHeight)
	}

	w.element(`</svg>`)
	return w.String()
}

func (w *svgWriter) drawLegend(y float64) {
	w.box(chartMargin, chartMargin+barHeight, y, colorBetterThanKafka)
	w.text(chartMargin+20, y+4, "start", colorText, "multiraftd is better")
	w.box(180, 180+barHeight, y, colorWorseThanKafka)
	w.text(200, y+4, "start", colorText, "Kafka is better")
	w.drawWhisker(312, 342, y)
	w.text(352, y+4, "start", colorText, "95% confidence interval")
}

// drawWhisker draws a confidence interval as a line with a cap at each end. An end that reaches the
// edge of the plot gets no cap.
func (w *svgWriter) drawWhisker(left, right, y float64) {
	w.line(left, y, right, y, colorText)
	for _, x := range []float64{left, right} {
		if x != plotLeft && x != plotRight {
			w.line(x, y-4, x, y+4, colorText)
		}
	}
}

func (w *svgWriter) drawBar(b bar, axis logAxis, y float64) {
	color := colorBetterThanKafka
	if b.ratio < 1 {
		color = colorWorseThanKafka
	}

	w.text(labelsRightEdge, y+4, "end", colorText, b.label)
	w.box(axis.xPosition(1), axis.xPosition(b.ratio), y, color)
	if b.hasInterval() {
		w.drawWhisker(axis.xPosition(b.low), axis.xPosition(b.high), y)
	}
	w.text(chartWidth-chartMargin, y+4, "end", colorText, harness.FormatSignificantDigits(b.ratio)+"×")
}

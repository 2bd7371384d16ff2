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
	chartWidth      = 1000
	chartMargin     = 20
	labelsRightEdge = 315
	firstPlotLeft   = 335
	plotWidth       = 260
	panelWidth      = 335 // a plot, its figures and the gap to the next plot
	figuresWidth    = 50
	plotTop         = 112
	rowHeight       = 22
	barHeight       = 14
	footerHeight    = 56

	// axisLog2Max limits the axis to the range from 1/16 to 16.
	axisLog2Max = 4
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

// panels lists the chart's plots from left to right.
var panels = []struct{ peer, title string }{
	{kafka, "Kafka's default: no fsync"},
	{kafkaFsync, "Kafka with an fsync per batch"},
}

// chartRow is one row of the chart. It has a bar for each peer that ran the case.
type chartRow struct {
	label string
	// bars maps a peer to the ratio of multiraftd's result to the peer's. For a metric where lower is
	// better, the ratio is inverted, so that above 1 always favors multiraftd.
	bars map[string]ratioEstimate
}

func (r *results) chartRows() (rows []chartRow) {
	for _, row := range r.rows() {
		bars := map[string]ratioEstimate{}
		for _, panel := range panels {
			switch e := row.ratioTo(panel.peer); {
			case e == nil || row.isNeutral:
			case row.higherIsBetter:
				bars[panel.peer] = *e
			default:
				bars[panel.peer] = ratioEstimate{1 / e.ratio, 1 / e.high, 1 / e.low}
			}
		}

		if len(bars) > 0 {
			rows = append(rows, chartRow{row.label, bars})
		}
	}
	return rows
}

// logAxis is a logarithmic chart axis that runs from 2^minExponent at the position left to 2^maxExponent.
type logAxis struct{ minExponent, maxExponent, left float64 }

// newLogAxis returns the axis of the first panel. It covers the ratios and confidence intervals of all
// bars. A very wide interval counts only from ratio/2 to 2*ratio.
func newLogAxis(rows []chartRow) logAxis {
	low, high := -1.0, 1.0
	for _, row := range rows {
		for _, b := range row.bars { // The order does not affect a minimum or a maximum.
			low = min(low, math.Floor(math.Log2(max(b.low, b.ratio/2))))
			high = max(high, math.Ceil(math.Log2(min(b.high, b.ratio*2))))
		}
	}
	return logAxis{max(low, -axisLog2Max), min(high, axisLog2Max), firstPlotLeft}
}

// xPosition returns the horizontal position of a ratio in the chart. A ratio outside the axis gets
// the position of the nearest end.
func (a logAxis) xPosition(ratio float64) float64 {
	fraction := (math.Log2(ratio) - a.minExponent) / (a.maxExponent - a.minExponent)
	return a.left + min(max(fraction, 0), 1)*plotWidth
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
	rows := r.chartRows()
	if len(rows) == 0 {
		return ""
	}

	const title = "multiraftd, which fsyncs every record, compared with Apache Kafka"
	plotBottom := float64(plotTop + len(rows)*rowHeight)
	var w svgWriter
	w.element(
		`<svg xmlns="http://www.w3.org/2000/svg" width="%[1]d" height="%[2]g" viewBox="0 0 %[1]d %[2]g" role="img" `+
			`font-family="Helvetica, Arial, sans-serif" font-size="13">`, chartWidth, plotBottom+footerHeight)
	w.element(`<title>%s</title>`, title)
	w.element(`<rect width="100%%" height="100%%" rx="6" fill="%s"/>`, colorBackground)
	w.element(`<text x="%d" y="32" font-size="17" font-weight="bold" fill="%s">%s</text>`,
		chartMargin, colorText, title)
	w.drawLegend(58)
	for i, row := range rows {
		w.text(labelsRightEdge, rowCenter(i)+4, "end", colorText, row.label)
	}

	axis := newLogAxis(rows)
	for _, panel := range panels {
		w.text(axis.left+plotWidth/2, plotTop-12, "middle", colorText, panel.title)
		w.drawGrid(axis, plotBottom)
		for i, row := range rows {
			if bar, ok := row.bars[panel.peer]; ok {
				w.drawBar(bar, axis, rowCenter(i))
			}
		}
		axis.left += panelWidth
	}

	w.text((firstPlotLeft+chartWidth)/2, plotBottom+39, "middle", colorMuted,
		"Factor by which multiraftd is better (log scale)")
	w.element(`</svg>`)
	return w.String()
}

func rowCenter(row int) float64 { return plotTop + (float64(row)+0.5)*rowHeight }

func (w *svgWriter) drawGrid(axis logAxis, plotBottom float64) {
	for exponent := axis.minExponent; exponent <= axis.maxExponent; exponent++ {
		x := axis.xPosition(math.Exp2(exponent))
		label := fmt.Sprint(math.Exp2(exponent))
		if exponent < 0 {
			label = fmt.Sprint("1/", math.Exp2(-exponent))
		}
		w.line(x, plotTop, x, plotBottom, colorGrid)
		w.text(x, plotBottom+17, "middle", colorMuted, label)
	}
	w.line(axis.xPosition(1), plotTop, axis.xPosition(1), plotBottom, colorText)
}

func (w *svgWriter) drawLegend(y float64) {
	w.box(chartMargin, chartMargin+barHeight, y, colorBetterThanKafka)
	w.text(chartMargin+20, y+4, "start", colorText, "multiraftd is better")
	w.box(180, 180+barHeight, y, colorWorseThanKafka)
	w.text(200, y+4, "start", colorText, "Kafka is better")
	w.drawWhisker(logAxis{}, 312, 342, y)
	w.text(352, y+4, "start", colorText, "95% confidence interval")
}

// drawWhisker draws a confidence interval as a line with a cap at each end. An end that reaches the
// edge of the axis gets no cap.
func (w *svgWriter) drawWhisker(axis logAxis, left, right, y float64) {
	w.line(left, y, right, y, colorText)
	for _, x := range []float64{left, right} {
		if x != axis.left && x != axis.left+plotWidth {
			w.line(x, y-4, x, y+4, colorText)
		}
	}
}

func (w *svgWriter) drawBar(b ratioEstimate, axis logAxis, y float64) {
	color := colorBetterThanKafka
	if b.ratio < 1 {
		color = colorWorseThanKafka
	}

	w.box(axis.xPosition(1), axis.xPosition(b.ratio), y, color)
	if b.hasInterval() {
		w.drawWhisker(axis, axis.xPosition(b.low), axis.xPosition(b.high), y)
	}
	w.text(axis.left+plotWidth+figuresWidth, y+4, "end", colorText, harness.FormatSignificantDigits(b.ratio)+"×")
}

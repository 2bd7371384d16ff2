package admin

import (
	"math"
	"strings"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

// formatRows returns the table of a suite. A cell with two values has those of the two sizes.
func formatRows(title string, rows []row, hasBaseline bool) string {
	header := []string{
		"Case", "Time, ms", "Growth", "Server CPU, ms", "Peer", "Peer's time, ms", "Ratio, small", "Ratio, large",
		"Slowest write at the large size (alone), ms", "Flags",
	}
	if hasBaseline {
		header = append(header, "Baseline's time, ms", "Ratio to the baseline, large")
	}

	var table harness.Table
	for _, r := range rows {
		cells := []string{
			r.ours.formatTimes(), harness.FormatNumber(r.ours.growth()),
			r.ours.formatMedians(func(s sample) float64 { return s.cpuMillis }),
			r.peerLabel(), r.ofPeer.formatTimes(),
			r.ours.formatRatioTo(r.ofPeer, small), r.ours.formatRatioTo(r.ofPeer, large),
			r.ours.formatWrites(), strings.Join(r.findings(), ", "),
		}
		if hasBaseline {
			cells = append(cells, r.ofBaseline.formatTimes(), r.ours.formatRatioTo(r.ofBaseline, large))
		}
		table.Add(r.name, cells...)
	}
	return table.Markdown(title, header...)
}

func formatFindings(rows []row) string {
	var table harness.Table
	for _, r := range rows {
		if findings := r.findings(); findings != nil {
			table.Add(r.name, strings.Join(findings, ", "), r.ours.formatTimes(), harness.FormatNumber(r.ours.growth()),
				r.peerLabel(), r.ours.formatRatioTo(r.ofPeer, small), r.ours.formatRatioTo(r.ofPeer, large),
				r.ours.formatWrites())
		}
	}
	return table.Markdown("Flagged cases",
		"Case", "Flags", "Time, ms", "Growth", "Peer", "Ratio, small", "Ratio, large", "Slowest write (alone), ms")
}

func formatGoals(rows []row) string {
	var table harness.Table
	for _, r := range rows {
		if r.goal == (goal{}) {
			continue
		}

		quantity, value, limit := r.goalResult()
		verdict := harness.YesOrNo(value <= limit)
		if math.IsNaN(value) {
			verdict = "not measured"
		}
		table.Add(r.name, quantity, harness.FormatNumber(value), harness.FormatNumber(limit), verdict)
	}
	return table.Markdown("Goals at the large size", "Case", "Quantity", "Result", "At most", "Met")
}

func (r row) peerLabel() string {
	if r.peer.isFloor {
		return r.peer.caseName
	}
	return strings.TrimSpace("Kafka " + r.peer.caseName)
}

func (s series) formatTimes() string {
	if s.err != nil {
		return "FAILED"
	}
	return s.formatMedians(func(s sample) float64 { return s.millis })
}

func (s series) formatMedians(value func(sample) float64) string {
	if len(s.samples[small]) == 0 {
		return ""
	}
	return harness.FormatSignificantDigits(s.median(small, value)) + " / " +
		harness.FormatSignificantDigits(s.median(large, value))
}

func (s series) formatRatioTo(base series, size int) string {
	return harness.FormatRatio(s.millis(size), base.millis(size))
}

// formatWrites returns "" if the operations were too short to overlap a write.
func (s series) formatWrites() string {
	if !(s.writeMillis(large) > 0) {
		return ""
	}
	return harness.FormatNumber(s.writeMillis(large)) + " (" + harness.FormatNumber(s.writeAloneMillis(large)) + ")"
}

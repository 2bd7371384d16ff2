package grpc

import (
	"fmt"
)

// counterRatio is a statistic that divides the increase of one counter by that of another.
type counterRatio struct{ name, numerator, denominator string }

var batchingRatios = []counterRatio{
	{"envelopes per frame", "multiraft_transport_envelopes_sent_total", "multiraft_transport_frames_sent_total"},
	{"appends per entry", "multiraft_replica_proposals_total", "multiraft_replica_entries_proposed_total"},
	{"group appends per fsync", "multiraft_log_synced_appends_total", "multiraft_log_syncs_total"},
}

// formatDeltaRatio returns, as text, the increase of the numerator counter divided by the increase
// of the denominator counter. before and after are two scrapes of the nodes' metrics.
func (r counterRatio) formatDeltaRatio(before, after map[string]float64) string {
	of := after[r.numerator] - before[r.numerator]
	per := after[r.denominator] - before[r.denominator]
	if per == 0 {
		return fmt.Sprintf("%s: %s did not move", r.name, r.denominator)
	}
	return fmt.Sprintf("%s: %.1f (%.0f / %.0f)", r.name, of/per, of, per)
}

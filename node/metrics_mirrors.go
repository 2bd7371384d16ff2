package node

import (
	"slices"
	"strings"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// mirrorSeriesMax limits the following topics that have their own metric series. The first topics
// in name order are exported, so that the set of series is stable.
const mirrorSeriesMax = 1000

var mirrorGauges = []gaugeDefinition{
	{"mirror_lag_records",
		"Source offsets of the following topic that have not been copied, as of the copier's last report. " +
			"Absent while the copier cannot reach the source. Reported by the metadata leader.",
		[]string{"topic"}, followingTopicGauge(func(t *multiraftv1.MirroredTopic) (float64, bool) {
			return float64(t.GetReport().GetLag()), t.GetReport() != nil && !t.GetReport().GetLagUnknown()
		})},
	{"mirror_lag_seconds",
		"Time since the following topic last had all of the source's records, as of the copier's last report. " +
			"Reported by the metadata leader.",
		[]string{"topic"}, followingTopicGauge(func(t *multiraftv1.MirroredTopic) (float64, bool) {
			return float64(t.GetReport().GetLagMs()) / 1000, t.GetReport() != nil
		})},
	{"mirror_report_age_seconds",
		"Time for which the metadata leader has received no copier's report about the following topic.",
		[]string{"topic"}, followingTopicGauge(func(t *multiraftv1.MirroredTopic) (float64, bool) {
			return float64(t.GetReportAgeMs()) / 1000, true
		})},
	{"mirror_topics_without_series",
		"Following topics that have no lag or report age metrics. " +
			"The metadata leader exports those metrics for at most 1,000 topics, in name order.",
		nil, nodeGauge(func(s *scrapeSnapshot) float64 {
			return float64(max(0, len(followingTopics(s.mirrorStatus))-mirrorSeriesMax))
		})},
	{"mirror_problems",
		"Mirror problems that the health check lists, such as a stopped copier or missed records. " +
			"Only the metadata leader reports more than 0.",
		nil, nodeGauge(func(s *scrapeSnapshot) float64 { return float64(len(s.mirrorStatus.GetProblems())) })},
	{"mirror_offsets_age_seconds",
		"Age of the oldest copied committed offsets, or the longest wait of a consumer group for its offsets. " +
			"Only the metadata leader reports more than 0.",
		nil, nodeGauge(copiedOffsetsAgeSeconds)},
	{"mirror_consumer_groups",
		"Consumer groups whose offsets are being mirrored, by state. Only the metadata leader reports more than 0.",
		[]string{"state"}, collectMirroredGroups},
}

func followingTopics(status *multiraftv1.ListMirrorsResponse) []*multiraftv1.MirroredTopic {
	return slices.DeleteFunc(slices.Clone(status.GetTopics()), (*multiraftv1.MirroredTopic).GetPromoted)
}

// followingTopicGauge builds a gauge with one series for each following topic whose value is known.
func followingTopicGauge(
	value func(*multiraftv1.MirroredTopic) (v float64, isKnown bool),
) func(*scrapeSnapshot, emitSeriesFunc) {
	return func(s *scrapeSnapshot, f emitSeriesFunc) {
		topics := followingTopics(s.mirrorStatus)
		for _, t := range topics[:min(len(topics), mirrorSeriesMax)] {
			if v, isKnown := value(t); isKnown {
				f(v, t.GetName())
			}
		}
	}
}

func copiedOffsetsAgeSeconds(s *scrapeSnapshot) float64 {
	var millis int64
	for _, t := range followingTopics(s.mirrorStatus) {
		millis = max(millis, t.GetReport().GetOffsetsAgeMs())
	}
	for _, g := range s.mirrorStatus.GetGroups() {
		millis = max(millis, g.GetWaitingMs())
	}
	return float64(millis) / 1000
}

func collectMirroredGroups(s *scrapeSnapshot, f emitSeriesFunc) {
	counts := map[multiraftv1.MirrorGroupState]float64{}
	for _, g := range s.mirrorStatus.GetGroups() {
		counts[g.GetState()]++
	}

	for state := multiraftv1.MirrorGroupState(1); int(state) < len(multiraftv1.MirrorGroupState_name); state++ {
		f(counts[state], strings.ToLower(strings.TrimPrefix(state.String(), "MIRROR_GROUP_STATE_")))
	}
}

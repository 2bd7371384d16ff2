package node

import multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"

var limitGauges = []gaugeDefinition{
	{"limit_used", "Amount in use of a limit that fills up over time, in the unit of `multiraft_limit_max`.",
		[]string{"limit"}, limitGauge((*multiraftv1.LimitUsage).GetUsed)},
	{"limit_max", "A limit that fills up over time. Of the coordinators that this node leads, the fullest counts.",
		[]string{"limit"}, limitGauge((*multiraftv1.LimitUsage).GetMax)},
}

func limitGauge(value func(*multiraftv1.LimitUsage) int64) func(*scrapeSnapshot, emitSeriesFunc) {
	return func(s *scrapeSnapshot, emit emitSeriesFunc) {
		for _, u := range s.limits {
			emit(float64(value(u)), u.GetName())
		}
	}
}

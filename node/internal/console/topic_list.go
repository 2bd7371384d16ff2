package console

import (
	"cmp"
	"html/template"
	"net/http"
	"slices"
	"strings"
)

// topicList is one page of the list of topics.
type topicList struct {
	pagedList[topicStats]
	// InternalTopics counts the internal topics that the visitor may see, unless the visitor searches.
	InternalTopics int
	ShowsInternal  bool
}

// ToggleInternalQuery returns the URL query that shows hidden internal topics, or hides them again.
func (l topicList) ToggleInternalQuery() template.URL {
	if l.ShowsInternal {
		return l.queryWith("internal", "")
	}
	return l.queryWith("internal", "1")
}

// isInternalTopic follows the convention of Kafka's tools, as in _schemas and __consumer_offsets.
func isInternalTopic(name string) bool { return strings.HasPrefix(name, "_") }

// listTopics filters, sorts and paginates the topics. It looks up consumer lag only for the rows
// shown, unless the list is sorted by lag. A search also finds internal topics.
func (c *Console) listTopics(r *http.Request, v *visitor, f *clusterStats, s *consumerLags) topicList {
	if f == nil {
		return topicList{pagedList: paginate[topicStats](nil, r, 0)}
	}

	query := strings.ToLower(r.FormValue("q"))
	l := topicList{ShowsInternal: r.FormValue("internal") != ""}
	all := 0

	// List the topics from the metadata instead of the cached statistics. The list then reflects a
	// created or deleted topic before the statistics are refreshed.
	meta, traffic := c.cfg.Meta(), c.trafficCache.lastResult().Value
	found := make([]topicStats, 0, meta.TopicCount())

	for t := range meta.TopicsByName() {
		if !v.canSeeTopic(t.GetName()) {
			continue
		}

		if query == "" && isInternalTopic(t.GetName()) {
			l.InternalTopics++
			if !l.ShowsInternal {
				continue
			}
		}

		all++
		if strings.Contains(strings.ToLower(t.GetName()), query) {
			stats := f.statsOf(t)
			stats.Traffic = traffic[t.GetTopicId()]
			found = append(found, stats)
		}
	}

	if r.FormValue("sort") == "lag" {
		for i := range found {
			found[i].Lag = s.mostLaggingConsumerGroupIn(v, found[i].Name)
		}
	}

	if order := topicSortOrders[r.FormValue("sort")]; order != nil {
		slices.SortStableFunc(found, order)
	}

	l.pagedList = paginate(found, r, all)
	for i := range l.Rows {
		l.Rows[i].Lag = s.mostLaggingConsumerGroupIn(v, l.Rows[i].Name)
	}
	return l
}

// topicSortOrders maps each value of the "sort" URL parameter to a function that compares topics.
// The default order is by name.
var topicSortOrders = map[string]func(a, b topicStats) int{
	"partitions": func(a, b topicStats) int { return cmp.Compare(b.Partitions, a.Partitions) },
	"rate":       func(a, b topicStats) int { return cmp.Compare(b.RecordsPerSecond, a.RecordsPerSecond) },
	"size":       func(a, b topicStats) int { return cmp.Compare(b.Bytes, a.Bytes) },
	"count":      func(a, b topicStats) int { return cmp.Compare(b.Records, a.Records) },
	"replication": func(a, b topicStats) int {
		return cmp.Or(cmp.Compare(b.LeaderlessPartitions, a.LeaderlessPartitions),
			cmp.Compare(b.UnderReplicatedPartitions, a.UnderReplicatedPartitions))
	},
	"traffic": func(a, b topicStats) int {
		return cmp.Compare(byteRate(b.Traffic.GetRates()), byteRate(a.Traffic.GetRates()))
	},
	"used": func(a, b topicStats) int { return cmp.Compare(a.LastUsedMs(), b.LastUsedMs()) },
	"lag":  func(a, b topicStats) int { return cmp.Compare(b.consumerLagMs(), a.consumerLagMs()) },
}

func (t topicStats) consumerLagMs() int64 {
	if t.Lag == nil {
		return 0
	}
	return t.Lag.GetLagMs()
}

package console

import (
	"fmt"
	"sync"
	"time"

	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// chartHistory holds the series of all charts. It is safe for concurrent use.
type chartHistory struct {
	mu        sync.Mutex
	slot      int32 // of the latest sample
	sampledAt time.Time

	cluster                series            // the sum of all topics
	topics                 seriesSet[uint64] // by topic ID
	consumerGroups, queues seriesSet[string]
}

func newChartHistory() *chartHistory {
	return &chartHistory{topics: seriesSet[uint64]{}, consumerGroups: seriesSet[string]{}, queues: seriesSet[string]{}}
}

// record adds a sample to every series. previous is nil for the first sample.
func (h *chartHistory) record(s, previous *clusterSample, meta *metadata.State) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.slot, h.sampledAt = s.slot, s.at

	total := 0.0
	if previous == nil || previous.slot != s.slot-1 {
		total = unknownSample
	}

	for t := range meta.TopicsByName() {
		rate := s.throughput(t, previous)
		h.topics.add(t.GetTopicId(), s.slot, rate, nil)
		if rate == unknownSample || total == unknownSample {
			total = unknownSample
		} else {
			total += rate
		}
	}

	h.cluster.add(s.slot, total, nil)
	h.topics.dropBefore(s.slot)

	for _, q := range meta.ShareGroups() {
		backlog, topics := s.queueBacklog(q.GetName(), meta.SubscribedTopics(q))
		h.queues.add(q.GetName(), s.slot, backlog, topics)
	}
	h.queues.dropBefore(s.slot)

	// A consumer group is missing from a sample both if it was deleted and if its coordinator is
	// down. Its series therefore stays for a while, but finished jobs must not fill the set.
	h.consumerGroups.dropMissingLongerThanSeen(s.slot)
	for name := range s.consumerGroups { // order does not matter: any of them may fill the set
		lag, topics := s.consumerGroupLag(name, meta)
		h.consumerGroups.add(name, s.slot, lag, topics)
	}
}

func (h *chartHistory) clusterChart() chart {
	h.mu.Lock()
	defer h.mu.Unlock()
	return newChart("Throughput of all topics", "records/s", h.cluster.samplesUntil(h.slot), h.sampledAt)
}

// topicChart returns a topic's throughput. The caller must check that the visitor may see the
// topic.
func (h *chartHistory) topicChart(id uint64, v *visitor) chart {
	return chartOf(h, h.topics, id, v, "Throughput", "records/s", "topics")
}

// consumerGroupChart returns the total lag. The caller must check that the visitor may see the
// group.
func (h *chartHistory) consumerGroupChart(name string, v *visitor) chart {
	return chartOf(h, h.consumerGroups, name, v, "Total lag", "records", "consumer groups")
}

// queueChart returns a queue's backlog. The caller must check that the visitor may see the queue.
func (h *chartHistory) queueChart(name string, v *visitor) chart {
	return chartOf(h, h.queues, name, v, "Backlog (waiting, locked and delayed)", "records", "queues")
}

func chartOf[Key comparable](h *chartHistory, set seriesSet[Key], key Key, v *visitor, title, unit, kind string) chart {
	h.mu.Lock()
	defer h.mu.Unlock()

	switch s := set[key]; {
	case s == nil && set.isFull():
		return chart{Title: title, Note: fmt.Sprintf("No history is kept: this node has reached its limit of %s %s.",
			formatNumber(seriesPerKindMax), kind)}
	case s == nil:
		return newChart(title, unit, nil, h.sampledAt)
	case !v.canListAllResources && !s.includesOnly(v.canSeeTopic, h.slot):
		return chart{Title: title, Note: "The chart is hidden, because it may include topics that you may not see."}
	default:
		return newChart(title, unit, s.samplesUntil(h.slot), h.sampledAt)
	}
}

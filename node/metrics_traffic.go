package node

import (
	"cmp"
	"maps"
	"slices"

	"github.com/multiraftd/multiraftd/node/internal/metrics"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/broker/traffic"
)

var trafficCounters = []struct {
	name, help string
	value      func(traffic.Counts) uint64
}{
	{"produced_bytes_total", "Bytes of the record batches that this node has acknowledged, as clients sent them",
		func(c traffic.Counts) uint64 { return c.BytesIn }},
	{"produced_records_total", "Records that this node has acknowledged",
		func(c traffic.Counts) uint64 { return c.RecordsIn }},
	{"consumed_bytes_total", "Bytes of the record batches that this node's replicas have served",
		func(c traffic.Counts) uint64 { return c.BytesOut }},
	{"consumed_records_total", "Records that this node's replicas have served",
		func(c traffic.Counts) uint64 { return c.RecordsOut }},
}

// addTrafficCounters adds the counters by topic and by user.
func (f *nodeMetrics) addTrafficCounters(set *metrics.Set) {
	var byTopic, byUser map[string]traffic.Counts
	if f.actorsStarted.Load() {
		byTopic, byUser = f.broker.Traffic.Totals()
	}

	add := func(label string, totals map[string]traffic.Counts) {
		names := slices.Sorted(maps.Keys(totals))
		for _, c := range trafficCounters {
			m := set.GetOrCreate(metrics.KindCounter, label+"_"+c.name, c.help+", by "+label+".", []string{label})
			for _, name := range names {
				point := metrics.Point{LabelValues: []string{name}, Value: float64(c.value(totals[name]))}
				m.Points = append(m.Points, point)
			}
		}
	}
	add("topic", byTopic)
	add("user", byUser)
}

// topicSum is a sum over the partitions of a topic that this node leads.
type topicSum struct {
	name                                        string
	bytes, remoteBytes, logStart, highWatermark int64
}

func (t *topicSum) add(more topicSum) {
	t.bytes += more.bytes
	t.remoteBytes += more.remoteBytes
	t.logStart += more.logStart
	t.highWatermark += more.highWatermark
}

// sumTopics returns the sums of the largest topics, and one for all others.
func (s *scrapeSnapshot) sumTopics(limit int) []*topicSum {
	byName := map[string]*topicSum{}
	for _, r := range s.replicas {
		topic, _, _ := s.routingTable.Meta.Partition(r.groupID) // the ID is 0 unless the Raft group is a partition
		st, name := r.status, topic.GetName()
		if topic.GetTopicId() == 0 || st == nil || st.Failure != "" || st.Role != raftcore.Leader {
			continue
		}

		if byName[name] == nil {
			byName[name] = &topicSum{name: name}
		}
		byName[name].add(topicSum{name, st.Bytes, st.Tiering.Bytes, int64(st.LogStart), int64(st.HighWatermark)})
	}

	sums := slices.SortedFunc(maps.Values(byName), func(a, b *topicSum) int {
		return cmp.Or(cmp.Compare(b.bytes+b.remoteBytes, a.bytes+a.remoteBytes), cmp.Compare(a.name, b.name))
	})
	other, kept := &topicSum{name: traffic.Other}, min(len(sums), limit)
	for _, t := range sums[kept:] {
		other.add(*t)
	}
	return append(sums[:kept], other)
}

var topicGauges = []gaugeDefinition{
	topicGauge("topic_bytes", "Size of the records on this node", func(t *topicSum) int64 { return t.bytes }),
	topicGauge("topic_remote_bytes", "Size of the records that are only in the bucket",
		func(t *topicSum) int64 { return t.remoteBytes }),
	topicGauge("topic_log_start_offset", "Log start offset", func(t *topicSum) int64 { return t.logStart }),
	topicGauge("topic_high_watermark", "High watermark", func(t *topicSum) int64 { return t.highWatermark }),
}

func topicGauge(name, help string, value func(*topicSum) int64) gaugeDefinition {
	return gaugeDefinition{
		name, help + ", summed over the topic's partitions that this node leads.", []string{"topic"},
		func(s *scrapeSnapshot, emit emitSeriesFunc) {
			for _, t := range s.topics {
				emit(float64(value(t)), t.name)
			}
		},
	}
}

package console

import (
	"slices"
	"time"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// firstSamplePollInterval is how often a starting node checks whether it can take its first sample.
const firstSamplePollInterval = 250 * time.Millisecond

// sampleChartsLoop samples the whole cluster for the charts, whether or not a page is open.
func (c *Console) sampleChartsLoop() {
	t := time.NewTicker(firstSamplePollInterval)
	defer t.Stop()

	for len(c.cfg.Meta().Nodes()) == 0 {
		select {
		case <-c.ctx.Done():
			return
		case <-t.C:
		}
	}

	began := time.Now()
	t.Reset(chartSampleInterval)
	var previous *clusterSample
	for {
		now := time.Now()
		slot := int32(now.Sub(began).Round(chartSampleInterval) / chartSampleInterval)
		if previous == nil || slot > previous.slot { // after a stall, two ticks can share a slot
			meta := c.cfg.Meta()
			sample := newClusterSample(slot, now, meta, c.cfg.Services.Activity(c.ctx), previous)
			c.charts.record(sample, previous, meta)
			previous = &clusterSample{sampleOffsets: sample.sampleOffsets}
		}

		select {
		case <-c.ctx.Done():
			return
		case <-t.C:
		}
	}
}

// clusterSample merges the activity of all nodes at one time. It identifies a partition by its Raft
// group ID.
type clusterSample struct {
	sampleOffsets
	// consumerGroups and queues map a name and a partition to a number of records, or
	// unknownSample.
	consumerGroups, queues map[string]map[uint64]int64
}

// sampleOffsets is the part of a clusterSample that the next sample needs.
type sampleOffsets struct {
	slot   int32
	at     time.Time
	bounds map[uint64]logBounds // only the partitions whose leader responded
	// isComplete is true if every node responded.
	isComplete bool
	// highestRaftGroup is the highest ID that the metadata has had so far.
	highestRaftGroup uint64
}

type logBounds struct{ start, end int64 }

// newClusterSample merges the nodes' responses. previous is nil for the first sample.
func newClusterSample(
	slot int32, at time.Time, meta *metadata.State, nodes []*multiraftv1.NodeActivity, previous *clusterSample,
) *clusterSample {
	s := &clusterSample{
		sampleOffsets:  sampleOffsets{slot, at, map[uint64]logBounds{}, len(nodes) == len(meta.Nodes()), 0},
		consumerGroups: map[string]map[uint64]int64{},
		queues:         map[string]map[uint64]int64{},
	}

	if previous != nil {
		s.highestRaftGroup = previous.highestRaftGroup
	}
	for t := range meta.Topics() {
		for _, p := range t.GetPartitions() {
			s.highestRaftGroup = max(s.highestRaftGroup, p.GetGroupId())
		}
	}

	for _, n := range nodes {
		s.merge(n)
	}
	return s
}

// merge adds the response of one node. Around an election, two nodes can report the same partition.
func (s *clusterSample) merge(n *multiraftv1.NodeActivity) {
	for i := range min(len(n.GetGroupIds()), len(n.GetLogStarts()), len(n.GetHighWatermarks())) {
		if g, end := n.GetGroupIds()[i], n.GetHighWatermarks()[i]; end >= s.bounds[g].end {
			s.bounds[g] = logBounds{n.GetLogStarts()[i], end}
		}
	}

	mergeBacklogs(s.consumerGroups, n.GetConsumerGroups())
	mergeBacklogs(s.queues, n.GetQueues())
}

func mergeBacklogs(into map[string]map[uint64]int64, backlogs []*multiraftv1.Backlog) {
	for _, b := range backlogs {
		if into[b.GetName()] == nil {
			into[b.GetName()] = map[uint64]int64{}
		}

		partitions := into[b.GetName()]
		for i := range min(len(b.GetGroupIds()), len(b.GetRecords())) {
			g, records := b.GetGroupIds()[i], b.GetRecords()[i]
			if other, ok := partitions[g]; !ok || records > other {
				partitions[g] = records
			}
		}
	}
}

// throughput returns the records per second that a topic has received since the previous sample, or
// unknownSample unless that is known for every partition.
func (s *clusterSample) throughput(t *metav1.Topic, previous *clusterSample) float64 {
	if previous == nil || previous.slot != s.slot-1 {
		return unknownSample
	}

	var records int64
	for _, p := range t.GetPartitions() {
		now, isKnown := s.bounds[p.GetGroupId()]
		before, wasKnown := previous.bounds[p.GetGroupId()]

		// A partition that was created between the samples started empty, and stays so until it has
		// a leader. One that does not start at offset 0, such as a mirror's, has skipped offsets.
		if !wasKnown && previous.isComplete && p.GetGroupId() > previous.highestRaftGroup && now.start == 0 {
			wasKnown = true
			isKnown = isKnown || s.isComplete
		}
		if !isKnown || !wasKnown || now.end < before.end {
			return unknownSample
		}

		records += now.end - before.end
	}
	return float64(records) / s.at.Sub(previous.at).Seconds()
}

// consumerGroupLag returns the total lag of a consumer group and the names of its topics.
func (s *clusterSample) consumerGroupLag(name string, meta *metadata.State) (lag float64, topics []string) {
	measured := s.consumerGroups[name]
	read := map[uint64]*metav1.Topic{}
	isKnown := true
	for g, records := range measured { // builds a set and a sum, so order does not matter
		isKnown = isKnown && records >= 0
		lag += float64(records)
		if t, _, ok := meta.Partition(raftcore.GroupID(g)); ok {
			read[t.GetTopicId()] = t
		} else {
			isKnown = false // this node's metadata differs from the coordinator's
		}
	}

	for _, t := range read { // order does not matter: the names are sorted below
		topics = append(topics, t.GetName())
	}

	if !isKnown {
		return unknownSample, nil
	}

	slices.Sort(topics)
	return lag, topics
}

// queueBacklog returns the unfinished records of a queue, and the names of its topics.
func (s *clusterSample) queueBacklog(name string, subscribed []*metav1.Topic) (backlog float64, topics []string) {
	for _, t := range subscribed {
		topics = append(topics, t.GetName())
		for _, p := range t.GetPartitions() {
			records, ok := s.queues[name][p.GetGroupId()]
			if !ok || records < 0 {
				return unknownSample, nil
			}
			backlog += float64(records)
		}
	}
	return backlog, topics
}

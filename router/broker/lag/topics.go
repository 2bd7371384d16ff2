package lag

import (
	"time"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// TopicLag is a consumer group's lag on a topic. Each number except RecordSum is the maximum over
// the topic's partitions.
type TopicLag struct {
	Group, Topic string
	Records      int64
	Age          time.Duration
	// TotalRecords and TotalAge include the records that an open transaction holds back.
	TotalRecords int64
	TotalAge     time.Duration
	// RecordSum is like TotalRecords, but adds up the partitions.
	RecordSum int64
	// IsRunning means that the consumer group has members, or has recently committed or lost them.
	IsRunning bool
	cause     multiraftv1.LagCause // cause of the lag on the partition with the largest TotalAge
}

// ConsumerLag returns the latest measured lag of the consumer groups that this node coordinates.
// Groups with members come first, then the most recently active. The topics of a
// group are adjacent. skippedGroups counts the running groups that did not fit into trackedOffsetsMax.
func (w *Tracker) ConsumerLag() (all []TopicLag, skippedGroups int) {
	groups, selection := w.latestMeasuredGroups()
	for _, g := range groups {
		for _, t := range lagByTopic(g) {
			t.IsRunning = selection.byName[g.GetGroup()].status == groupRunning
			all = append(all, t)
		}
	}
	return all, selection.skippedRunningGroups
}

// AddLag adds the latest measured lag to the summaries of consumer groups. If byTopic is set, it
// also lists the topics on which each consumer group is lagging.
func (w *Tracker) AddLag(groups []*multiraftv1.ConsumerGroupSummary, byTopic bool) {
	measured, _ := w.latestMeasuredGroups()
	byName := map[string]*multiraftv1.DescribeConsumerGroupResponse{}
	for _, g := range measured {
		byName[g.GetGroup()] = g
	}

	for _, g := range groups {
		for _, t := range lagByTopic(byName[g.GetGroup()]) {
			g.LagMs = new(max(g.GetLagMs(), t.Age.Milliseconds()))
			g.LagSum = new(g.GetLagSum() + t.RecordSum)
			if total := t.TotalAge.Milliseconds(); total >= g.GetTotalLagMs() {
				g.TotalLagMs = &total
				g.Cause = t.cause
			}

			if byTopic && t.TotalAge > 0 {
				g.Behind = append(g.Behind, &multiraftv1.TopicLag{
					Topic:      t.Topic,
					Lag:        t.Records,
					LagMs:      t.Age.Milliseconds(),
					TotalLag:   t.TotalRecords,
					TotalLagMs: t.TotalAge.Milliseconds(),
					Cause:      t.cause,
					LagSum:     t.RecordSum,
				})
			}
		}
	}
}

// totalLagAge returns the age of the oldest record that a consumer group has not committed, even
// if an open transaction holds that record back.
func totalLagAge(p *multiraftv1.ConsumerPosition) time.Duration {
	return time.Duration(max(p.GetLagMs(), p.GetTotalLagMs())) * time.Millisecond
}

// latestMeasuredGroups returns the consumer groups with their most recently measured lag, highest
// rank first.
func (w *Tracker) latestMeasuredGroups() ([]*multiraftv1.DescribeConsumerGroupResponse, Selection) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.latestGroupDescriptions, w.latestSelection
}

// lagByTopic aggregates a consumer group's lag by topic. The positions in g must be sorted by
// topic.
func lagByTopic(g *multiraftv1.DescribeConsumerGroupResponse) (all []TopicLag) {
	for _, p := range g.GetPositions() {
		if p.LagMs == nil || IsNoLongerConsumed(g, p) {
			continue
		}
		if n := len(all); n == 0 || all[n-1].Topic != p.GetTopic() {
			all = append(all, TopicLag{Group: g.GetGroup(), Topic: p.GetTopic()})
		}

		t := &all[len(all)-1]
		if age := totalLagAge(p); age >= t.TotalAge && p.GetCause() != multiraftv1.LagCause_LAG_CAUSE_PAUSED {
			t.TotalAge = age
			t.cause = p.GetCause()
		}

		t.TotalRecords = max(t.TotalRecords, p.GetTotalLag())
		t.RecordSum += p.GetTotalLag()
		t.Age = max(t.Age, time.Duration(p.GetLagMs())*time.Millisecond)
		t.Records = max(t.Records, p.GetLag())
	}
	return all
}

// IsNoLongerConsumed reports whether a running consumer group stopped consuming a partition long ago, for
// example because it switched to another topic. A group without members may have crashed instead.
func IsNoLongerConsumed(g *multiraftv1.DescribeConsumerGroupResponse, p *multiraftv1.ConsumerPosition) bool {
	return len(g.GetMembers()) > 0 && p.GetMemberId() == "" &&
		time.Since(time.UnixMilli(p.GetCommittedTimeMs())) > partitionAbandonTimeout
}

// Backlogs returns the latest measured total lag in each partition of the consumer groups that this
// node coordinates.
func (w *Tracker) Backlogs(meta *metadata.State) []*multiraftv1.Backlog {
	groups, _ := w.latestMeasuredGroups()
	all := make([]*multiraftv1.Backlog, 0, len(groups))
	for _, g := range groups {
		b := &multiraftv1.Backlog{Name: g.GetGroup()}
		for _, p := range g.GetPositions() {
			t, _ := meta.Topic(p.GetTopicId())
			if int(p.GetPartition()) >= len(t.GetPartitions()) {
				continue // the topic was deleted after the measurement
			}

			records := int64(-1)
			if IsNoLongerConsumed(g, p) {
				records = 0
			} else if p.TotalLag != nil {
				records = p.GetTotalLag()
			}
			b.GroupIds = append(b.GroupIds, t.GetPartitions()[p.GetPartition()].GetGroupId())
			b.Records = append(b.Records, records)
		}
		all = append(all, b)
	}
	return all
}

package lag

import (
	"cmp"
	"slices"
	"time"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// TopicLag is a consumer group's lag on a topic. Records and Age are each the maximum over the
// topic's partitions.
type TopicLag struct {
	Group, Topic string
	Records      int64
	Age          time.Duration
	cause        multiraftv1.LagCause // cause of the lag on the partition with the largest Age
}

// ConsumerLag returns the latest measured lag of the consumer groups that this node coordinates,
// sorted by consumer group and topic. skippedGroups counts the consumer groups that were omitted to
// stay within trackedOffsetsMax.
func (w *Tracker) ConsumerLag() (all []TopicLag, skippedGroups int) {
	groups, skippedGroups := w.latestMeasuredGroups()
	for _, g := range groups {
		all = append(all, lagByTopic(g)...)
	}
	slices.SortFunc(all, func(a, b TopicLag) int { return cmp.Or(cmp.Compare(a.Group, b.Group), cmp.Compare(a.Topic, b.Topic)) })
	return all, skippedGroups
}

// LagMillisByGroup returns the age of each consumer group's oldest uncommitted record, in
// milliseconds.
func (w *Tracker) LagMillisByGroup() map[string]*int64 {
	ages := map[string]*int64{}
	groups, _ := w.latestMeasuredGroups()
	for _, g := range groups {
		for _, t := range lagByTopic(g) {
			if age := t.Age.Milliseconds(); ages[t.Group] == nil || *ages[t.Group] < age {
				ages[t.Group] = &age
			}
		}
	}
	return ages
}

// AddLaggingTopics adds to each consumer group's summary the topics on which that consumer group is
// lagging.
func (w *Tracker) AddLaggingTopics(groups []*multiraftv1.ConsumerGroupSummary) {
	behind := map[string][]*multiraftv1.TopicLag{}
	measured, _ := w.latestMeasuredGroups()
	for _, g := range measured {
		for _, t := range lagByTopic(g) {
			if t.Age > 0 {
				behind[t.Group] = append(behind[t.Group], &multiraftv1.TopicLag{Topic: t.Topic, Lag: t.Records, LagMs: t.Age.Milliseconds(), Cause: t.cause})
			}
		}
	}
	for _, g := range groups {
		g.Behind = behind[g.GetGroup()]
	}
}

// latestMeasuredGroups returns the consumer groups with their most recently measured lag, and the
// number of consumer groups that the measurement skipped.
func (w *Tracker) latestMeasuredGroups() ([]*multiraftv1.DescribeConsumerGroupResponse, int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.latestGroupDescriptions, w.skippedGroupCount
}

// lagByTopic aggregates a consumer group's lag by topic. The positions in g must be sorted by
// topic.
func lagByTopic(g *multiraftv1.DescribeConsumerGroupResponse) (all []TopicLag) {
	for _, p := range g.GetPositions() {
		if p.LagMs == nil || len(g.GetMembers()) > 0 && isNoLongerConsumed(p) {
			continue
		}
		if n := len(all); n == 0 || all[n-1].Topic != p.GetTopic() {
			all = append(all, TopicLag{Group: g.GetGroup(), Topic: p.GetTopic()})
		}
		t := &all[len(all)-1]
		if age := time.Duration(p.GetLagMs()) * time.Millisecond; age >= t.Age {
			t.Age, t.cause = age, p.GetCause()
		}
		t.Records = max(t.Records, p.GetLag())
	}
	return all
}

// isNoLongerConsumed reports whether a consumer group stopped consuming a partition long ago, for
// example because it switched to another topic.
func isNoLongerConsumed(p *multiraftv1.ConsumerPosition) bool {
	return p.GetMemberId() == "" && time.Since(time.UnixMilli(p.GetCommittedTimeMs())) > partitionAbandonTimeout
}

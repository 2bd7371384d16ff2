package lag

import (
	"cmp"
	"slices"
	"time"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// TopicLag is how far a consumer group is behind in a topic: in the partition where it lacks most, and in that where it has lacked
// something for longest.
type TopicLag struct {
	Group, Topic string
	Records      int64
	Age          time.Duration
	cause        multiraftv1.LagCause // where that is longest
}

// ConsumerLag returns how far the consumer groups are behind that this node coordinates, by group and topic, as of its last look, and how
// many groups it left out, having no room for them.
func (w *Watch) ConsumerLag() (all []TopicLag, left int) {
	groups, left := w.last()
	for _, g := range groups {
		all = append(all, topicsOf(g)...)
	}
	slices.SortFunc(all, func(a, b TopicLag) int { return cmp.Or(cmp.Compare(a.Group, b.Group), cmp.Compare(a.Topic, b.Topic)) })
	return all, left
}

// Ages says for how long each group has been behind, in milliseconds.
func (w *Watch) Ages() map[string]*int64 {
	ages := map[string]*int64{}
	groups, _ := w.last()
	for _, g := range groups {
		for _, t := range topicsOf(g) {
			if age := t.Age.Milliseconds(); ages[t.Group] == nil || *ages[t.Group] < age {
				ages[t.Group] = &age
			}
		}
	}
	return ages
}

// FillTopics says of each group in which topics it is behind.
func (w *Watch) FillTopics(groups []*multiraftv1.ConsumerGroupSummary) {
	behind := map[string][]*multiraftv1.TopicLag{}
	looked, _ := w.last()
	for _, g := range looked {
		for _, t := range topicsOf(g) {
			if t.Age > 0 {
				behind[t.Group] = append(behind[t.Group], &multiraftv1.TopicLag{Topic: t.Topic, Lag: t.Records, LagMs: t.Age.Milliseconds(), Cause: t.cause})
			}
		}
	}
	for _, g := range groups {
		g.Behind = behind[g.GetGroup()]
	}
}

// last is what the last look has found, and how many groups it has left out.
func (w *Watch) last() ([]*multiraftv1.DescribeConsumerGroupResponse, int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.groups, w.left
}

// topicsOf sums up a group's positions, which are in the order of their topics.
func topicsOf(g *multiraftv1.DescribeConsumerGroupResponse) (all []TopicLag) {
	for _, p := range g.GetPositions() {
		if p.LagMs == nil || len(g.GetMembers()) > 0 && givenUp(p) {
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

// givenUp says that a group has long ceased to read a partition, as one does that has gone over to another topic.
func givenUp(p *multiraftv1.ConsumerPosition) bool {
	return p.GetMemberId() == "" && time.Since(time.UnixMilli(p.GetCommittedTimeMs())) > lagGivenUp
}

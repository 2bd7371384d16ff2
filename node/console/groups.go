package console

import (
	"cmp"
	"context"
	"slices"
	"time"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// groupsTimeout bounds a question to all coordinators.
const groupsTimeout = 5 * time.Second

// standings are all groups of consumers, and who is furthest behind in each topic.
type standings struct {
	Groups []*multiraftv1.ConsumerGroupSummary // the one furthest behind first
	worst  map[string][]lag                    // by topic, the longest first
}

// lag is how far a group is behind in a topic.
type lag struct {
	Group string
	*multiraftv1.TopicLag
}

// because says whose fault it is that a group is so far behind in a topic.
func because(t *multiraftv1.TopicLag) string {
	if t.GetLagMs() < usualMs {
		return "the consumer is keeping up"
	}
	return causes[t.GetCause()]
}

func (c *Console) askGroups(ctx context.Context) (*standings, error) {
	ctx, cancel := context.WithTimeout(ctx, groupsTimeout)
	defer cancel()
	resp, err := c.cfg.Services.ListConsumerGroups(ctx, &multiraftv1.ListConsumerGroupsRequest{ByTopic: true})
	if err != nil {
		return nil, err
	}
	s := &standings{Groups: resp.GetGroups(), worst: map[string][]lag{}}
	for _, g := range s.Groups {
		for _, t := range g.GetBehind() {
			s.worst[t.GetTopic()] = append(s.worst[t.GetTopic()], lag{g.GetGroup(), t})
		}
		slices.SortFunc(g.GetBehind(), func(a, b *multiraftv1.TopicLag) int { return cmp.Compare(b.GetLagMs(), a.GetLagMs()) })
	}
	for _, all := range s.worst { // in any order
		slices.SortFunc(all, func(a, b lag) int { return cmp.Compare(b.GetLagMs(), a.GetLagMs()) })
	}
	slices.SortStableFunc(s.Groups, func(a, b *multiraftv1.ConsumerGroupSummary) int { return cmp.Compare(b.GetLagMs(), a.GetLagMs()) })
	return s, nil
}

// inTopic is the group furthest behind in a topic of those that a reader may see; nil = none is behind.
func (s *standings) inTopic(v *visitor, topic string) *lag {
	if s == nil {
		return nil
	}
	for i, l := range s.worst[topic] {
		if v.seesGroup(l.Group) {
			return &s.worst[topic][i]
		}
	}
	return nil
}

// causes say whose fault it is that a group stays behind.
var causes = map[multiraftv1.LagCause]string{
	multiraftv1.LagCause_LAG_CAUSE_UNSPECIFIED:    "the cause of the lag is not known yet",
	multiraftv1.LagCause_LAG_CAUSE_NO_MEMBER:      "no active consumer is assigned to the partition",
	multiraftv1.LagCause_LAG_CAUSE_NOT_FETCHING:   "the consumer sends heartbeats but does not fetch records",
	multiraftv1.LagCause_LAG_CAUSE_NOT_COMMITTING: "the consumer fetches records but does not commit offsets",
	multiraftv1.LagCause_LAG_CAUSE_SLOW:           "the consumer is too slow",
	multiraftv1.LagCause_LAG_CAUSE_UNSETTLED:      "consumers keep joining and leaving the consumer group",
}

// groupStates are what the members of a group are about.
var groupStates = map[multiraftv1.ConsumerGroupState]string{
	multiraftv1.ConsumerGroupState_CONSUMER_GROUP_STATE_UNSPECIFIED:          "Unknown",
	multiraftv1.ConsumerGroupState_CONSUMER_GROUP_STATE_EMPTY:                "Empty",
	multiraftv1.ConsumerGroupState_CONSUMER_GROUP_STATE_PREPARING_REBALANCE:  "Preparing rebalance",
	multiraftv1.ConsumerGroupState_CONSUMER_GROUP_STATE_COMPLETING_REBALANCE: "Completing rebalance",
	multiraftv1.ConsumerGroupState_CONSUMER_GROUP_STATE_STABLE:               "Stable",
	multiraftv1.ConsumerGroupState_CONSUMER_GROUP_STATE_RECONCILING:          "Reconciling",
}

package console

import (
	"cmp"
	"context"
	"slices"
	"time"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// listConsumerGroupsTimeout bounds the request that lists the consumer groups of all coordinators.
const listConsumerGroupsTimeout = 5 * time.Second

// consumerLags holds all consumer groups and their lag in each topic.
type consumerLags struct {
	Groups  []*multiraftv1.ConsumerGroupSummary // sorted by compareConsumerGroups
	byTopic map[string][]consumerGroupLag       // keyed by topic name; running groups first, then highest lag
}

// consumerGroupLag is the lag of one consumer group in one topic.
type consumerGroupLag struct {
	Group string
	*multiraftv1.TopicLag
	isRunning bool
}

// describeLagCause describes why a consumer group lags in a topic.
func describeLagCause(t *multiraftv1.TopicLag) string {
	if t.GetLagMs() < caughtUpLagMsMax {
		return "the consumer is keeping up"
	}
	return lagCauseTexts[t.GetCause()]
}

func (c *Console) fetchConsumerLags(ctx context.Context) (*consumerLags, error) {
	ctx, cancel := context.WithTimeout(ctx, listConsumerGroupsTimeout)
	defer cancel()

	resp, err := c.cfg.Services.ListConsumerGroups(ctx, &multiraftv1.ListConsumerGroupsRequest{ByTopic: true})
	if err != nil {
		return nil, err
	}

	return newConsumerLags(resp.GetGroups()), nil
}

// newConsumerLags takes ownership of groups.
func newConsumerLags(groups []*multiraftv1.ConsumerGroupSummary) *consumerLags {
	s := &consumerLags{Groups: groups, byTopic: map[string][]consumerGroupLag{}}
	for _, g := range s.Groups {
		// Show the total lag, which includes open transactions. An older coordinator omits it.
		g.LagMs = cmp.Or(g.TotalLagMs, g.LagMs)
		for _, t := range g.GetBehind() {
			t.Lag = max(t.GetLag(), t.GetTotalLag())
			t.LagMs = max(t.GetLagMs(), t.GetTotalLagMs())
			s.byTopic[t.GetTopic()] = append(s.byTopic[t.GetTopic()], consumerGroupLag{g.GetGroup(), t, isRunning(g)})
		}

		slices.SortFunc(g.GetBehind(), func(a, b *multiraftv1.TopicLag) int {
			return cmp.Compare(b.GetLagMs(), a.GetLagMs())
		})
	}

	for _, all := range s.byTopic { // map order does not matter
		slices.SortStableFunc(all, func(a, b consumerGroupLag) int {
			return cmp.Or(trueFirst(a.isRunning, b.isRunning), cmp.Compare(b.GetLagMs(), a.GetLagMs()))
		})
	}

	slices.SortStableFunc(s.Groups, compareConsumerGroups)
	return s
}

// isRunning reports whether a consumer group has members, or keeps up or commits without them.
func isRunning(g *multiraftv1.ConsumerGroupSummary) bool {
	return g.GetMembers() > 0 || g.LagMs != nil && g.GetCause() != multiraftv1.LagCause_LAG_CAUSE_NO_MEMBER
}

// compareConsumerGroups sorts the running consumer groups first, by descending lag. The others follow
// by ascending lag, which puts a group that has just crashed before those that finished long ago.
func compareConsumerGroups(a, b *multiraftv1.ConsumerGroupSummary) int {
	if isRunning(a) && isRunning(b) {
		return cmp.Or(cmp.Compare(b.GetLagMs(), a.GetLagMs()), trueFirst(a.GetMembers() > 0, b.GetMembers() > 0))
	}
	return cmp.Or(trueFirst(isRunning(a), isRunning(b)), trueFirst(a.LagMs != nil, b.LagMs != nil),
		cmp.Compare(a.GetLagMs(), b.GetLagMs()))
}

// trueFirst compares two conditions, and sorts the one that holds first.
func trueFirst(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return -1
	}
	return 1
}

// mostLaggingConsumerGroupIn returns the consumer group with the highest lag in a topic, among
// those that the visitor may see. It returns nil if none lags.
func (s *consumerLags) mostLaggingConsumerGroupIn(v *visitor, topic string) *consumerGroupLag {
	if s == nil {
		return nil
	}

	var most *consumerGroupLag
	for i, l := range s.byTopic[topic] {
		if (most == nil || l.GetLagMs() > most.GetLagMs()) && v.canSeeConsumerGroup(l.Group) {
			most = &s.byTopic[topic][i]
		}
	}
	return most
}

// lagCauseTexts holds the description of each cause of consumer lag.
var lagCauseTexts = map[multiraftv1.LagCause]string{
	multiraftv1.LagCause_LAG_CAUSE_UNSPECIFIED:    "the cause of the lag is not known yet",
	multiraftv1.LagCause_LAG_CAUSE_NO_MEMBER:      "no active consumer is assigned to the partition",
	multiraftv1.LagCause_LAG_CAUSE_NOT_FETCHING:   "the consumer sends heartbeats but does not fetch records",
	multiraftv1.LagCause_LAG_CAUSE_NOT_COMMITTING: "the consumer fetches records but does not commit offsets",
	multiraftv1.LagCause_LAG_CAUSE_SLOW:           "the consumer is too slow",
	multiraftv1.LagCause_LAG_CAUSE_UNSETTLED:      "consumers keep joining and leaving the consumer group",

	multiraftv1.LagCause_LAG_CAUSE_OPEN_TRANSACTION: "an open transaction holds back records",
	multiraftv1.LagCause_LAG_CAUSE_PAUSED:           "the consumer has paused this topic",
	multiraftv1.LagCause_LAG_CAUSE_THROTTLED:        "a quota limits how fast the consumer reads",
}

// consumerGroupStateNames holds the display name of each consumer group state.
var consumerGroupStateNames = map[multiraftv1.ConsumerGroupState]string{
	multiraftv1.ConsumerGroupState_CONSUMER_GROUP_STATE_UNSPECIFIED:          "Unknown",
	multiraftv1.ConsumerGroupState_CONSUMER_GROUP_STATE_EMPTY:                "Empty",
	multiraftv1.ConsumerGroupState_CONSUMER_GROUP_STATE_PREPARING_REBALANCE:  "Preparing rebalance",
	multiraftv1.ConsumerGroupState_CONSUMER_GROUP_STATE_COMPLETING_REBALANCE: "Completing rebalance",
	multiraftv1.ConsumerGroupState_CONSUMER_GROUP_STATE_STABLE:               "Stable",
	multiraftv1.ConsumerGroupState_CONSUMER_GROUP_STATE_RECONCILING:          "Reconciling",
}

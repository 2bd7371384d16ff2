package console

import (
	"slices"
	"testing"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

func TestConsumerGroupsListRunningFirst(t *testing.T) {
	const stopped = multiraftv1.LagCause_LAG_CAUSE_NO_MEMBER
	group := func(name string, members uint32, lagMs int64, c multiraftv1.LagCause) *multiraftv1.ConsumerGroupSummary {
		return &multiraftv1.ConsumerGroupSummary{Group: name, Members: members, LagMs: &lagMs, Cause: c,
			Behind: []*multiraftv1.TopicLag{{Topic: "orders", LagMs: lagMs}}}
	}

	s := newConsumerLags([]*multiraftv1.ConsumerGroupSummary{
		{Group: "unmeasured"},
		group("finished", 0, 9e6, stopped),
		group("crashed", 0, 1e6, stopped),
		group("finished-on-idle-topic", 0, 0, 0),
		group("caught-up", 1, 0, 0),
		group("flink", 0, 2e4, 0),
		group("slow", 1, 5e4, multiraftv1.LagCause_LAG_CAUSE_SLOW),
	})

	var got []string
	for _, g := range s.Groups {
		got = append(got, g.GetGroup())
	}

	want := []string{"slow", "flink", "caught-up", "finished-on-idle-topic", "crashed", "finished", "unmeasured"}
	if !slices.Equal(got, want) {
		t.Errorf("consumer groups = %q, want %q", got, want)
	}
	if first := s.byTopic["orders"][0].Group; first != "slow" {
		t.Errorf("the topic's first consumer group = %q, want slow", first)
	}
}

func TestOverviewShowsHighestLags(t *testing.T) {
	var groups []*multiraftv1.ConsumerGroupSummary
	for i, records := range []int64{20, 739, 2200, 1700, 900, 800, 850, 30} {
		lagMs := 2e4 * records
		groups = append(groups, &multiraftv1.ConsumerGroupSummary{
			Members: uint32(max(0, 2-i)), LagMs: &lagMs, Cause: multiraftv1.LagCause_LAG_CAUSE_NO_MEMBER,
			Behind: []*multiraftv1.TopicLag{{Topic: "orders", LagMs: lagMs, LagSum: records}},
		})
	}

	var got []int64
	shown, _ := newConsumerLags(groups).mostLaggingConsumerGroups(&visitor{canListAllResources: true})
	for _, g := range shown {
		got = append(got, g.RecordLag)
	}
	if want := []int64{2200, 1700, 900, 850, 800}; !slices.Equal(got, want) {
		t.Errorf("lags on the overview = %v, want %v", got, want)
	}
}

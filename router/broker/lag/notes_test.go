package lag

import (
	"os/exec"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/broker/health"
)

const (
	causeNoMember      = multiraftv1.LagCause_LAG_CAUSE_NO_MEMBER
	causeNotFetching   = multiraftv1.LagCause_LAG_CAUSE_NOT_FETCHING
	causeNotCommitting = multiraftv1.LagCause_LAG_CAUSE_NOT_COMMITTING
	causeSlow          = multiraftv1.LagCause_LAG_CAUSE_SLOW
)

// laggingPosition returns a consumer group's position on a partition that has a lag of 7 records.
func laggingPosition(
	partition uint32, cause multiraftv1.LagCause, age, catchUpTime, sinceLastCommit time.Duration,
) *multiraftv1.ConsumerPosition {
	lag := int64(7)
	millis := age.Milliseconds()
	p := &multiraftv1.ConsumerPosition{
		Topic:           "orders",
		Partition:       partition,
		Cause:           cause,
		Lag:             &lag,
		LagMs:           &millis,
		CommittedTimeMs: time.Now().Add(-sinceLastCommit).UnixMilli(),
	}

	if cause != causeNoMember {
		p.MemberId = "m1"
	}
	if catchUpTime > 0 {
		soon := catchUpTime.Milliseconds()
		p.CatchesUpMs = &soon
	}
	return p
}

func newTestConsumerGroup(positions ...*multiraftv1.ConsumerPosition) *multiraftv1.DescribeConsumerGroupResponse {
	return &multiraftv1.DescribeConsumerGroupResponse{Group: "billing", Positions: positions,
		Members: []*multiraftv1.ConsumerGroupMember{{
			MemberId:   "m1",
			ClientId:   "biller",
			Host:       "/10.0.0.7",
			Partitions: make([]*multiraftv1.TopicPartition, 3),
		}}}
}

func TestHealthNotesExplainLagOncePerMember(t *testing.T) {
	of := func(positions ...*multiraftv1.ConsumerPosition) []*multiraftv1.HealthReason {
		notes, _ := findingsToHealthNotes(lagFindingsOf(newTestConsumerGroup(positions...),
			func(*multiraftv1.ConsumerPosition) bool { return true }))
		return notes
	}

	notes := of(laggingPosition(0, causeSlow, time.Minute, 20*time.Minute, 0), laggingPosition(1, 0, time.Hour, 0, 0),
		laggingPosition(2, causeSlow, 2*time.Minute, 3*time.Hour, 0),
		laggingPosition(3, causeNoMember, 50*time.Hour, 0, 0))
	if len(notes) != 2 ||
		notes[1].What != "consumer group billing is 2 days behind on topic orders: no consumer is reading" ||
		notes[0].What != "consumer group billing is 2 min behind on topic orders: member m1 is too slow" ||
		notes[0].Why !=
			"the lag is 14 records on partitions 0, 2, and at the current rate the consumer will catch up in 3 h" ||
		!strings.Contains(notes[0].Try, "biller on 10.0.0.7") {
		t.Errorf("lag notes = %q, want one for slow member m1 (2 min, 14 records on partitions 0, 2), "+
			"then one for no consumer (2 days)", notes)
	}

	for cause, want := range map[multiraftv1.LagCause]string{
		causeNotFetching:   "restart that consumer",
		causeNotCommitting: "enable.auto.commit",
	} {
		notes := of(laggingPosition(0, cause, time.Minute, 0, 0))
		if len(notes) != 1 || !strings.Contains(notes[0].Try, want) || !strings.Contains(notes[0].What, "member m1") {
			t.Errorf("lag notes for %v = %q, want one for member m1 with advice containing %q", cause, notes, want)
		}
	}

	var many []*multiraftv1.ConsumerPosition
	for p := range uint32(12) {
		many = append(many, laggingPosition(p, causeSlow, time.Minute, 0, 0))
	}

	if notes := of(many...); !strings.Contains(notes[0].Why, "partitions 0, 1, 2, 3, 4, 5, 6, 7, 8, 9 and 2 more") ||
		!strings.Contains(notes[0].Why, "will not catch up") {
		t.Errorf("lag notes for 12 slow partitions = %q, want 10 listed, \"and 2 more\" and \"will not catch up\"",
			notes)
	}
}

func TestHealthNotesReportOnlyActionableLag(t *testing.T) {
	hour, day := time.Hour, 24*time.Hour
	for name, test := range map[string]struct {
		p     *multiraftv1.ConsumerPosition
		worth bool
	}{
		"a few minutes":                      {laggingPosition(0, causeNotFetching, 5*time.Minute, 0, 0), false},
		"a member that hangs":                {laggingPosition(0, causeNotFetching, hour, 0, day), true},
		"one that has caught up before long": {laggingPosition(0, causeSlow, hour, 20*time.Minute, 0), false},
		"one that has not":                   {laggingPosition(0, causeSlow, hour, 2*hour, 0), true},
		"one that never will":                {laggingPosition(0, causeSlow, hour, 0, 0), true},
		"consumers that have stopped":        {laggingPosition(0, causeNoMember, hour, 0, hour), true},
		"a group that was given up":          {laggingPosition(0, causeNoMember, 2*day, 0, 2*day), false},
	} {
		w := NewTracker(0)
		w.storeMeasurements([]*multiraftv1.DescribeConsumerGroupResponse{newTestConsumerGroup(test.p)}, nil,
			Selection{})
		notes, more := w.HealthNotes()
		if (len(notes) == 1) != test.worth || more != 0 {
			t.Errorf("%s: HealthNotes() = %q, %d omitted, want none omitted and one note: %v",
				name, notes, more, test.worth)
		}

		nodes := []*metav1.Node{{NodeId: 1}, {NodeId: 2}}
		answers := map[raftcore.NodeID]*multiraftv1.NodeStatusResponse{2: {ConsumerNotes: notes}}
		if notes := health.MergeConsumerLagNotes(nodes, answers); (len(notes) == 1) != test.worth {
			t.Errorf("%s: MergeConsumerLagNotes() = %q, want one note: %v", name, notes, test.worth)
		}
	}
}

func TestOmittedLagNotesAreCounted(t *testing.T) {
	w := NewTracker(0)
	var groups []*multiraftv1.DescribeConsumerGroupResponse
	for range 50 {
		groups = append(groups, newTestConsumerGroup(laggingPosition(0, causeNoMember, time.Hour, 0, time.Hour)))
	}

	w.storeMeasurements(append(groups,
		newTestConsumerGroup(laggingPosition(0, causeNotFetching, 20*time.Minute, 0, 0))), nil, Selection{})
	notes, more := w.HealthNotes()
	if len(notes) != health.FindingsPerKindMax || more != 51-health.FindingsPerKindMax ||
		!strings.Contains(notes[0].What, "is not fetching") {
		t.Errorf("HealthNotes() = %d notes and %d omitted, first %v, want %d of 51 notes, \"is not fetching\" first",
			len(notes), more, notes[0], health.FindingsPerKindMax)
	}

	answer := &multiraftv1.NodeStatusResponse{ConsumerNotes: notes, ConsumerNotesMore: uint32(more)}
	nodes := []*metav1.Node{{NodeId: 1}, {NodeId: 2}}
	answers := map[raftcore.NodeID]*multiraftv1.NodeStatusResponse{1: answer, 2: answer}
	all := health.MergeConsumerLagNotes(nodes, answers)
	if len(all) != health.FindingsPerKindMax+1 || all[health.FindingsPerKindMax].What != "82 more like this" {
		t.Errorf("MergeConsumerLagNotes() = %d notes ending in %v, want %d ending in \"82 more like this\"",
			len(all), all[len(all)-1], health.FindingsPerKindMax+1)
	}
}

func TestSlowMemberIsNotReportedAsStalled(t *testing.T) {
	all := []*Measurement{
		{Position: laggingPosition(0, causeNotFetching, time.Hour, 0, 0)},
		{Position: laggingPosition(1, causeSlow, time.Hour, time.Minute, 0)},
		{Position: laggingPosition(2, causeNotCommitting, time.Hour, 0, 0)},
		{Position: laggingPosition(3, causeNotFetching, time.Hour, 0, 0), key: groupPartitionKey{group: "another"}},
		{Position: laggingPosition(4, causeNoMember, time.Hour, 0, 0)},
		{Position: laggingPosition(5, 0, time.Hour, 0, 0)},
		{Position: laggingPosition(6, 0, 5*time.Second, 0, 0)},
	}

	all[5].Position.MemberId, all[6].Position.MemberId = "m1", "m1"
	NewTracker(0).propagateSlowConsumerCause(all)
	var causes []multiraftv1.LagCause
	for _, st := range all {
		causes = append(causes, st.Position.GetCause())
	}

	if !slices.Equal(causes, []multiraftv1.LagCause{
		causeSlow, causeSlow, causeSlow, causeNotFetching, causeNoMember, causeSlow, 0,
	}) {
		t.Errorf("causes after propagateSlowConsumerCause() = %v, want SLOW for partitions 0, 1, "+
			"2 and 5, others unchanged", causes)
	}
}

func TestRecentCommitImpliesActiveConsumer(t *testing.T) {
	now := time.Now()
	for name, test := range map[string]struct {
		state          multiraftv1.ConsumerGroupState
		age, committed time.Duration
		left           bool
	}{
		"its consumers have stopped": {multiraftv1.ConsumerGroupState_CONSUMER_GROUP_STATE_EMPTY, time.Hour,
			time.Hour, true},
		"a non-member has just committed": {multiraftv1.ConsumerGroupState_CONSUMER_GROUP_STATE_EMPTY, time.Hour,
			5 * time.Second, false},
		"a rebalance is in progress": {multiraftv1.ConsumerGroupState_CONSUMER_GROUP_STATE_PREPARING_REBALANCE,
			time.Hour, time.Hour, false},
		"its members read something else": {multiraftv1.ConsumerGroupState_CONSUMER_GROUP_STATE_STABLE, time.Hour,
			time.Hour, true},
	} {
		st := &Measurement{
			groupState:              test.state,
			Position:                laggingPosition(0, 0, test.age, 0, test.committed),
			leaderRespondedAtMillis: now.UnixMilli(),
		}
		if st.hasNoConsumer(defaultMeasurementInterval) != test.left {
			t.Errorf("%s: hasNoConsumer() = %v, want %v", name, !test.left, test.left)
		}
	}
}

func TestTopicLagIsWorstPartitionLag(t *testing.T) {
	old := laggingPosition(0, causeNotFetching, time.Hour, 0, 0)
	other := laggingPosition(0, causeNoMember, 48*time.Hour, 0, 48*time.Hour)
	more := int64(100)

	// The position in topic "another" has had no consumer and no commit for 48 hours, so lagByTopic
	// must omit it.
	old.Lag = &more
	other.Topic = "another"
	old.TotalLag = new(int64(150))

	slow := laggingPosition(1, causeSlow, 2*time.Hour, 0, 0)
	slow.TotalLag = new(int64(30))

	got := lagByTopic(newTestConsumerGroup(other, old, slow))
	want := TopicLag{"billing", "orders", 100, 2 * time.Hour, 150, 2 * time.Hour, 180, false, causeSlow}
	if len(got) != 1 || got[0] != want {
		t.Errorf("lagByTopic() = %+v, want %+v", got, want)
	}

	alone := newTestConsumerGroup(other)
	alone.Members = nil
	if got := lagByTopic(alone); len(got) != 1 || got[0].Age != 48*time.Hour {
		t.Errorf("lagByTopic(group without members) = %+v, want one entry with age 48h", got)
	}
}

func TestMemberChurnReportedUntilGroupIsStable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := NewTracker(0)
		measure := func(member string, ago time.Duration) *multiraftv1.ConsumerPosition {
			w.createdAt = time.Now().Add(-time.Hour + ago)
			end := int64(9)
			st := &Measurement{
				key:            groupPartitionKey{group: "g"},
				Position:       laggingPosition(0, 0, time.Hour, 0, 0),
				LeaderResponse: &multiraftv1.LagAnswer{End: &end},
				SinceLastFetch: time.Second,
			}

			st.Position.MemberId = member
			w.diagnoseLagCause(st)
			w.storeMeasurements(nil, []*Measurement{st}, Selection{})
			return st.Position
		}

		for i, member := range []string{"a", "a", "", "b", "c"} {
			if p := measure(member, 200*time.Second-time.Duration(i)*20*time.Second); p.GetCause() != 0 {
				t.Errorf("position at measurement %d = %v, want no lag cause yet", i, p)
			}
		}

		if p := measure("c", 100*time.Second); p.GetCause() != multiraftv1.LagCause_LAG_CAUSE_UNSETTLED {
			t.Errorf("position after three members in two minutes = %v, want cause UNSETTLED", p)
		}
		if p := measure("c", 50*time.Second); p.GetCause() != causeNotCommitting {
			t.Errorf("position after a minute with the same member = %v, want cause NOT_COMMITTING", p)
		}
	})
}

func TestHealthNotesQuoteGroupInCommand(t *testing.T) {
	for group, wantArgs := range map[string]string{ // map order does not matter
		"team a;b": "<team a;b>", "it's $(id)": "<it's $(id)>", "--help": "<--><--help>", "a\nb\x1b": "<a\nb\x1b>",
	} {
		g := &multiraftv1.DescribeConsumerGroupResponse{
			Group:     group,
			Positions: []*multiraftv1.ConsumerPosition{laggingPosition(0, causeNoMember, time.Hour, 0, 0)},
		}
		notes, _ := findingsToHealthNotes(lagFindingsOf(g, shouldReportLag))
		_, command, _ := strings.Cut(notes[0].Try, "needed: ")
		out, err := exec.CommandContext(t.Context(), "sh", "-c", `mrctl() { printf '<%s>' "$@"; }; `+command).
			CombinedOutput()
		if err != nil || string(out) != "<consumer><delete>"+wantArgs ||
			strings.ContainsAny(notes[0].What+notes[0].Try, "\n\x1b") {
			t.Errorf("group %q: sh parsed the command in %q as %q, %v, want %q and no control characters in the note",
				group, notes[0], out, err, "<consumer><delete>"+wantArgs)
		}
	}
}

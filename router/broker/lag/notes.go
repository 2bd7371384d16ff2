package lag

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/multiraftd/multiraftd/internal/healthkind"
	"github.com/multiraftd/multiraftd/internal/units"
	"github.com/multiraftd/multiraftd/internal/usertext"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/router/broker/health"
)

// These thresholds decide which consumer lag appears in the health report. They are chosen so that
// the report omits nightly batch jobs and consumer groups left over from tests. Reported lag is
// only a note, and never makes the cluster unhealthy.
const (
	reportedLagMin = 10 * time.Minute
	// A slow consumer is not reported if it is expected to catch up within catchUpTimeMax.
	catchUpTimeMax = time.Hour
	// partitionAbandonTimeout is how long a partition must have had no consumer and no commit to
	// count as abandoned by a consumer group that has members.
	partitionAbandonTimeout = 24 * time.Hour
)

// lagFinding combines a consumer group's lagging partitions that have the same topic, cause and
// assigned member.
type lagFinding struct {
	group           *multiraftv1.DescribeConsumerGroupResponse
	topic           string
	cause           multiraftv1.LagCause
	member          *multiraftv1.ConsumerGroupMember // nil if no member is assigned
	partitions      []uint32
	lagRecords      int64
	oldestRecordAge time.Duration // age of the oldest uncommitted record
	catchUpTime     time.Duration // time until the last partition catches up; 0 means never
}

// lagFindingsOf groups a consumer group's lagging partitions by topic, cause and member. It
// considers only the partitions for which include returns true.
func lagFindingsOf(
	g *multiraftv1.DescribeConsumerGroupResponse, include func(*multiraftv1.ConsumerPosition) bool,
) (all []*lagFinding) {
	for _, p := range g.GetPositions() {
		if p.GetCause() == multiraftv1.LagCause_LAG_CAUSE_UNSPECIFIED || !include(p) {
			continue
		}

		i := slices.IndexFunc(all, func(b *lagFinding) bool {
			coversAllMembers := b.cause == multiraftv1.LagCause_LAG_CAUSE_UNSETTLED ||
				b.cause == multiraftv1.LagCause_LAG_CAUSE_OPEN_TRANSACTION
			return b.topic == p.GetTopic() && b.cause == p.GetCause() &&
				(coversAllMembers || b.member.GetMemberId() == p.GetMemberId())
		})
		if i < 0 {
			i = len(all)
			all = append(all, &lagFinding{
				group:       g,
				topic:       p.GetTopic(),
				cause:       p.GetCause(),
				member:      findMember(g, p.GetMemberId()),
				catchUpTime: 1,
			})
		}

		all[i].addPartition(p)
	}
	return all
}

// findingsToHealthNotes converts lag findings to notes for the health report. It keeps a limited
// number of notes, and also returns how many it omitted.
//
// The notes are sorted by lag, largest first. Partitions without an assigned member come last,
// because the application may have stopped reading them on purpose.
func findingsToHealthNotes(all []*lagFinding) (notes []*multiraftv1.HealthReason, omittedCount int) {
	slices.SortStableFunc(all, func(a, b *lagFinding) int {
		return cmp.Or(boolToInt(a.member == nil)-boolToInt(b.member == nil),
			cmp.Compare(b.oldestRecordAge, a.oldestRecordAge))
	})
	var list health.FindingList
	for _, b := range all {
		b.addHealthNote(&list)
	}
	return list.Findings()
}

func boolToInt(b bool) int {
	if b {
		return 1
	}
	return 0
}

func findMember(g *multiraftv1.DescribeConsumerGroupResponse, id string) *multiraftv1.ConsumerGroupMember {
	i := slices.IndexFunc(g.GetMembers(), func(m *multiraftv1.ConsumerGroupMember) bool {
		return m.GetMemberId() == id
	})
	if i < 0 {
		return nil
	}
	return g.GetMembers()[i]
}

func (b *lagFinding) addPartition(p *multiraftv1.ConsumerPosition) {
	b.partitions = append(b.partitions, p.GetPartition())
	b.lagRecords += max(p.GetLag(), p.GetTotalLag())
	b.oldestRecordAge = max(b.oldestRecordAge, totalLagAge(p))
	switch {
	case p.CatchesUpMs == nil:
		b.catchUpTime = 0
	case b.catchUpTime > 0:
		b.catchUpTime = max(b.catchUpTime, time.Duration(p.GetCatchesUpMs())*time.Millisecond)
	}
}

// addHealthNote adds the finding's health note to a list.
func (b *lagFinding) addHealthNote(to *health.FindingList) {
	g := b.group
	group := usertext.Printable(g.GetGroup())
	age := units.FormatRoundedDuration(b.oldestRecordAge)
	topic := b.topic
	member := usertext.Printable(b.member.GetMemberId())
	consumer := fmt.Sprintf("%s on %s",
		cmp.Or(usertext.Printable(b.member.GetClientId()), "no client ID"), cmp.Or(hostOf(b.member), "an unknown host"))
	withLag := func(cause string) string {
		return fmt.Sprintf("the lag is %d records on %s, and %s", b.lagRecords, b.formatPartitionList(), cause)
	}

	switch b.cause {
	case multiraftv1.LagCause_LAG_CAUSE_NO_MEMBER:
		why := "the consumer group has no members"
		try := "restart the consumers, or delete the consumer group if it is no longer needed: " +
			usertext.Command("mrctl consumer delete %s", g.GetGroup())
		if n := len(g.GetMembers()); n > 0 {
			why = fmt.Sprintf("none of the consumer group's %d members is assigned the lagging partitions", n)
			try = fmt.Sprintf(
				"subscribe the consumers to topic %s, or ignore this note if they no longer need the topic", topic)
		}

		to.Add(health.OfKind(healthkind.ConsumerAbsent),
			fmt.Sprintf("consumer group %s is %s behind on topic %s: no consumer is reading", group, age, topic),
			withLag(why), try)
	case multiraftv1.LagCause_LAG_CAUSE_NOT_FETCHING:
		to.Add(health.OfKind(healthkind.ConsumerNotFetching),
			fmt.Sprintf("consumer group %s is %s behind on topic %s: member %s is not fetching",
				group, age, topic, member),
			withLag("the consumer sends heartbeats but no fetch requests"),
			fmt.Sprintf("check whether the consumer (%s) is stuck on a record or has paused the partition, "+
				"then restart that consumer", consumer))
	case multiraftv1.LagCause_LAG_CAUSE_NOT_COMMITTING:
		to.Add(health.OfKind(healthkind.ConsumerNotCommitting),
			fmt.Sprintf("consumer group %s is %s behind on topic %s: member %s is not committing offsets",
				group, age, topic, member),
			withLag("the consumer fetches records but does not commit offsets; "+
				"if it stops, the next consumer will read the same records again"),
			fmt.Sprintf("make the consumer (%s) commit offsets after processing, with enable.auto.commit or an "+
				"explicit commit. If it is already set up to commit, check its log for a record that fails repeatedly",
				consumer))
	case multiraftv1.LagCause_LAG_CAUSE_UNSETTLED:
		to.Add(health.OfKind(healthkind.ConsumerGroupUnstable),
			fmt.Sprintf("consumer group %s is %s behind on topic %s: members keep joining and leaving",
				group, age, topic),
			withLag(fmt.Sprintf(
				"%d members joined the consumer group within a few minutes, each staying less than a minute",
				memberChurnThreshold)),
			fmt.Sprintf("check the logs of the consumer (%s) and its host for crashes or out-of-memory kills. "+
				"Also check for slow processing: a consumer that takes too long on a record is removed from its group",
				consumer))
	case multiraftv1.LagCause_LAG_CAUSE_OPEN_TRANSACTION:
		why := "read_committed consumers cannot read them until the transaction ends"
		if len(g.GetMembers()) == 0 {
			why += ". The consumer group also has no members"
		}
		to.Add(health.OfKind(healthkind.ConsumerBlockedByTransaction),
			fmt.Sprintf("consumer group %s is %s behind on topic %s: an open transaction holds back records",
				group, age, topic), withLag(why),
			"if the consumers use read_uncommitted, check that they are running. "+
				"Otherwise find the transaction and check its producer: mrctl txn list")
	case multiraftv1.LagCause_LAG_CAUSE_SLOW:
		to.Add(health.OfKind(healthkind.ConsumerSlow),
			fmt.Sprintf("consumer group %s is %s behind on topic %s: member %s is too slow",
				group, age, topic, member), withLag(b.catchUpOutlook()), b.slowConsumerAdvice(consumer))
	case multiraftv1.LagCause_LAG_CAUSE_THROTTLED:
		to.Add(health.OfKind(healthkind.ConsumerThrottled),
			fmt.Sprintf("consumer group %s is %s behind on topic %s: member %s is throttled by a quota",
				group, age, topic, member), withLag(b.catchUpOutlook()),
			fmt.Sprintf("raise consumer_byte_rate or request_percentage for the user or client ID of the consumer "+
				"(%s). An operator finds the quota with mrctl top --sort throttle and mrctl quota list", consumer))
	}
}

func (b *lagFinding) catchUpOutlook() string {
	if b.catchUpTime == 0 {
		return "records arrive faster than the consumer reads them, so it will not catch up"
	}
	return "at the current rate the consumer will catch up in " + units.FormatRoundedDuration(b.catchUpTime)
}

// slowConsumerAdvice returns how to speed up a slow consumer. Adding a member is advised only if
// the consumer has more than one partition.
func (b *lagFinding) slowConsumerAdvice(consumer string) string {
	if len(b.member.GetPartitions()) > 1 {
		return fmt.Sprintf("start another consumer in the group to take over some of the %d partitions of the slow "+
			"consumer (%s). Alternatively, make the slow consumer process records faster",
			len(b.member.GetPartitions()), consumer)
	}
	return fmt.Sprintf("make the slow consumer (%s) spend less time on each record. Adding consumers would not help, "+
		"because the slow consumer reads only one partition", consumer)
}

// formatPartitionList formats the finding's partition numbers and truncates a long list.
func (b *lagFinding) formatPartitionList() string {
	const most = 10
	if len(b.partitions) == 1 {
		return fmt.Sprintf("partition %d", b.partitions[0])
	}

	var named []string
	for _, p := range b.partitions[:min(most, len(b.partitions))] {
		named = append(named, fmt.Sprint(p))
	}

	list := "partitions " + strings.Join(named, ", ")
	if more := len(b.partitions) - most; more > 0 {
		list += fmt.Sprintf(" and %d more", more)
	}
	return list
}

// HealthNotes returns the health notes for the consumer groups that this node coordinates, and the
// number of notes that were omitted.
func (w *Tracker) HealthNotes() (notes []*multiraftv1.HealthReason, omittedCount int) {
	groups, _ := w.latestMeasuredGroups()
	var all []*lagFinding
	for _, g := range groups {
		all = append(all, lagFindingsOf(g, func(p *multiraftv1.ConsumerPosition) bool {
			return shouldReportLag(p) && !IsNoLongerConsumed(g, p)
		})...)
	}
	return findingsToHealthNotes(all)
}

// needsAttention reports whether the description of a consumer group has a note for the cause of a
// partition's lag. Healthy stream processors keep their transactions open for minutes.
func needsAttention(p *multiraftv1.ConsumerPosition) bool {
	return p.GetCause() != multiraftv1.LagCause_LAG_CAUSE_OPEN_TRANSACTION || totalLagAge(p) >= reportedLagMin
}

// shouldReportLag reports whether a consumer group's lag on a partition is serious enough for the
// health report.
func shouldReportLag(p *multiraftv1.ConsumerPosition) bool {
	age := totalLagAge(p)
	catchesUp := time.Duration(p.GetCatchesUpMs()) * time.Millisecond
	switch {
	case age < reportedLagMin:
		return false
	case canCatchUp(p):
		return p.CatchesUpMs == nil || catchesUp > catchUpTimeMax
	}
	return true
}

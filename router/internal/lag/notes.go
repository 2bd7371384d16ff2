package lag

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/router/internal/health"
)

// What health says of consumer groups are notes: the cluster has done its part. They are about what somebody would want to know who has
// been woken, and not about a job that runs every night, or what was tried out last week.
const (
	lagWorthKnowing = 10 * time.Minute
	catchUpPatience = time.Hour      // who has caught up by then needs no help
	lagGivenUp      = 24 * time.Hour // without a commit, where nobody reads any more
)

// behind is where a group stays behind for one cause: the partitions of a topic that one member reads, or nobody.
type behind struct {
	of         *multiraftv1.DescribeConsumerGroupResponse
	topic      string
	cause      multiraftv1.LagCause
	member     *multiraftv1.ConsumerGroupMember // nil = nobody
	partitions []uint32
	records    int64
	age        time.Duration // of the oldest record that it lacks
	catchesUp  time.Duration // the last partition; 0 = never
}

// behindIn returns where a group stays behind, as far as its positions are worth it.
func behindIn(g *multiraftv1.DescribeConsumerGroupResponse, worth func(*multiraftv1.ConsumerPosition) bool) (all []*behind) {
	for _, p := range g.GetPositions() {
		if p.GetCause() == multiraftv1.LagCause_LAG_CAUSE_UNSPECIFIED || !worth(p) {
			continue
		}
		i := slices.IndexFunc(all, func(b *behind) bool {
			return b.topic == p.GetTopic() && b.cause == p.GetCause() &&
				(b.cause == multiraftv1.LagCause_LAG_CAUSE_UNSETTLED || b.member.GetMemberId() == p.GetMemberId())
		})
		if i < 0 {
			i = len(all)
			all = append(all, &behind{of: g, topic: p.GetTopic(), cause: p.GetCause(), member: memberOf(g, p.GetMemberId()), catchesUp: 1})
		}
		all[i].add(p)
	}
	return all
}

// noted puts into words where groups stay behind, and says how many there was no place for. Those with members come first: where nobody
// reads, it may be meant; then those that have been behind for longest.
func noted(all []*behind) (notes []*multiraftv1.HealthReason, more int) {
	slices.SortStableFunc(all, func(a, b *behind) int {
		return cmp.Or(btoi(a.member == nil)-btoi(b.member == nil), cmp.Compare(b.age, a.age))
	})
	var list health.List
	for _, b := range all {
		b.note(&list)
	}
	return list.Kept()
}

func btoi(b bool) int {
	if b {
		return 1
	}
	return 0
}

func memberOf(g *multiraftv1.DescribeConsumerGroupResponse, id string) *multiraftv1.ConsumerGroupMember {
	i := slices.IndexFunc(g.GetMembers(), func(m *multiraftv1.ConsumerGroupMember) bool { return m.GetMemberId() == id })
	if i < 0 {
		return nil
	}
	return g.GetMembers()[i]
}

func (b *behind) add(p *multiraftv1.ConsumerPosition) {
	b.partitions = append(b.partitions, p.GetPartition())
	b.records += p.GetLag()
	b.age = max(b.age, time.Duration(p.GetLagMs())*time.Millisecond)
	switch {
	case p.CatchesUpMs == nil:
		b.catchesUp = 0
	case b.catchesUp > 0:
		b.catchesUp = max(b.catchesUp, time.Duration(p.GetCatchesUpMs())*time.Millisecond)
	}
}

// note says it in plain words.
func (b *behind) note(to *health.List) {
	g := b.of
	group, age, topic, member := g.GetGroup(), lagText(b.age), b.topic, b.member.GetMemberId()
	program := fmt.Sprintf("%s on %s", cmp.Or(b.member.GetClientId(), "no client ID"), cmp.Or(hostOf(b.member), "an unknown host"))
	withLag := func(cause string) string {
		return fmt.Sprintf("the lag is %d records on %s, and %s", b.records, b.where(), cause)
	}
	switch b.cause {
	case multiraftv1.LagCause_LAG_CAUSE_NO_MEMBER:
		why, try := "the consumer group has no members", fmt.Sprintf("restart the consumers, or delete the consumer group if it is no longer needed: mrctl consumer delete %s", group)
		if n := len(g.GetMembers()); n > 0 {
			why, try = fmt.Sprintf("none of the consumer group's %d members is assigned the lagging partitions", n), fmt.Sprintf("subscribe the consumers to topic %s, or ignore this note if they no longer need the topic", topic)
		}
		to.Add(fmt.Sprintf("consumer group %s is %s behind on topic %s: no consumer is reading", group, age, topic), withLag(why), try)
	case multiraftv1.LagCause_LAG_CAUSE_NOT_FETCHING:
		to.Add(fmt.Sprintf("consumer group %s is %s behind on topic %s: member %s is not fetching", group, age, topic, member),
			withLag("the consumer sends heartbeats but no fetch requests"),
			fmt.Sprintf("check whether the consumer (%s) is stuck on a record or has paused the partition, then restart that consumer", program))
	case multiraftv1.LagCause_LAG_CAUSE_NOT_COMMITTING:
		to.Add(fmt.Sprintf("consumer group %s is %s behind on topic %s: member %s is not committing offsets", group, age, topic, member),
			withLag("the consumer fetches records but does not commit offsets; if it stops, the next consumer will read the same records again"),
			fmt.Sprintf("make the consumer (%s) commit offsets after processing, with enable.auto.commit or an explicit commit. If it is already set up to commit, check its log for a record that fails repeatedly", program))
	case multiraftv1.LagCause_LAG_CAUSE_UNSETTLED:
		to.Add(fmt.Sprintf("consumer group %s is %s behind on topic %s: members keep joining and leaving", group, age, topic),
			withLag(fmt.Sprintf("%d members joined the consumer group within a few minutes, each staying less than a minute", arrivalsMax)),
			fmt.Sprintf("check the logs of the consumer (%s) and its host for crashes or out-of-memory kills. Also check for slow processing: a consumer that takes too long on a record is removed from its group", program))
	case multiraftv1.LagCause_LAG_CAUSE_SLOW:
		why := "records arrive faster than the consumer reads them, so it will not catch up"
		if b.catchesUp > 0 {
			why = fmt.Sprintf("at the current rate the consumer will catch up in %s", lagText(b.catchesUp))
		}
		to.Add(fmt.Sprintf("consumer group %s is %s behind on topic %s: member %s is too slow", group, age, topic, member), withLag(why), b.hurry(program))
	}
}

// hurry is what makes a group faster: another member, as long as there is something for it to take over.
func (b *behind) hurry(program string) string {
	if len(b.member.GetPartitions()) > 1 {
		return fmt.Sprintf("start another consumer in the group to take over some of the %d partitions of the slow consumer (%s). Alternatively, make the slow consumer process records faster", len(b.member.GetPartitions()), program)
	}
	return fmt.Sprintf("make the slow consumer (%s) spend less time on each record. Adding consumers would not help, because the slow consumer reads only one partition", program)
}

// where names the partitions, as far as they fit on a line.
func (b *behind) where() string {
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

// lagText is a time as somebody would say it: 45s, 12m, 3h20m, 2d5h.
func lagText(d time.Duration) string {
	switch day := 24 * time.Hour; {
	case d >= day:
		return fmt.Sprintf("%dd%dh", d/day, d%day/time.Hour)
	case d >= time.Hour:
		return fmt.Sprintf("%dh%dm", d/time.Hour, d%time.Hour/time.Minute)
	case d >= time.Minute:
		return fmt.Sprintf("%dm", d/time.Minute)
	}
	return fmt.Sprintf("%ds", d/time.Second)
}

// Notes are what is worth knowing of all groups that are coordinated here.
func (w *Watch) Notes() (notes []*multiraftv1.HealthReason, more int) {
	groups, _ := w.last()
	var all []*behind
	for _, g := range groups {
		all = append(all, behindIn(g, worthKnowing)...)
	}
	return noted(all)
}

// worthKnowing says whether somebody who looks after the cluster wants to know of a position.
func worthKnowing(p *multiraftv1.ConsumerPosition) bool {
	age, catchesUp := time.Duration(p.GetLagMs())*time.Millisecond, time.Duration(p.GetCatchesUpMs())*time.Millisecond
	switch {
	case age < lagWorthKnowing:
		return false
	case p.GetCause() == multiraftv1.LagCause_LAG_CAUSE_NO_MEMBER:
		return time.Since(time.UnixMilli(p.GetCommittedTimeMs())) < lagGivenUp
	case p.GetCause() == multiraftv1.LagCause_LAG_CAUSE_SLOW:
		return p.CatchesUpMs == nil || catchesUp > catchUpPatience
	}
	return true
}

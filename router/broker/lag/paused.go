package lag

import (
	"strings"
	"time"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// A stateful application, such as one of Quix Streams, subscribes to its changelog topic and pauses it.
// It never commits there, and no work is waiting. Such a topic has no lag while its member still fetches
// another topic in which the group commits. A consumer that never started has no such topic.
//
// A member that has fetched from the topic and then paused it can instead be stuck on its first record.
// Only the topic's name tells that apart from a changelog that was restored.

type memberKey struct{ group, id string }

func (st *Measurement) member() memberKey { return memberKey{st.key.group, st.Position.GetMemberId()} }

// findUnreadPartitions returns the assigned partitions that their member has not fetched within
// stallTime, in the topics where their group has no committed offset.
func findUnreadPartitions(all []*Measurement, stallTime time.Duration) (unread []*Measurement) {
	hasCommit := map[groupPartitionKey]bool{}
	topicOf := func(st *Measurement) groupPartitionKey {
		return groupPartitionKey{group: st.key.group, topic: st.key.topic}
	}
	for _, st := range all {
		if st.isCommitted() {
			hasCommit[topicOf(st)] = true
		}
	}

	for _, st := range all {
		if st.LeaderResponse != nil && st.Position.GetMemberId() != "" && !hasCommit[topicOf(st)] &&
			!st.hasFetchedWithin(stallTime) {
			unread = append(unread, st)
		}
	}
	return unread
}

// clearLagOfPausedTopics sets the lag of an unread partition to 0 if its member is working on another.
func clearLagOfPausedTopics(all []*Measurement, stallTime time.Duration) {
	isWorking := map[memberKey]bool{}
	for _, st := range all {
		if st.isCommitted() && st.hasFetchedWithin(stallTime) {
			isWorking[st.member()] = true
		}
	}

	for _, st := range findUnreadPartitions(all, stallTime) {
		p := st.Position
		if isWorking[st.member()] && p.GetTotalLag() > 0 && (!st.wasFetched() || strings.Contains(p.GetTopic(),
			"changelog")) {
			p.Cause = multiraftv1.LagCause_LAG_CAUSE_PAUSED
			p.Lag, p.LagMs, p.TotalLag, p.TotalLagMs = new(int64), new(int64), new(int64), new(int64)
		}
	}
}

func (st *Measurement) isCommitted() bool { return st.query.Committed != nil }

func (st *Measurement) hasFetchedWithin(d time.Duration) bool {
	return st.SinceLastFetch >= 0 && st.SinceLastFetch < d
}

func (st *Measurement) wasFetched() bool { return st.SinceLastFetch >= 0 || st.wasFetchedEarlier }

package lag

import "time"

// A stateful application, such as one of Quix Streams, subscribes to its changelog topic and pauses it.
// It never commits there, and no work is waiting. Such a topic has no lag while its member still fetches
// another topic in which the group commits. A consumer that never started has no such topic.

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
			(st.SinceLastFetch < 0 || st.SinceLastFetch >= stallTime) {
			unread = append(unread, st)
		}
	}
	return unread
}

// clearLagOfPausedTopics sets the lag of an unread partition to 0 if its member is working on another.
func clearLagOfPausedTopics(all []*Measurement, stallTime time.Duration) {
	isWorking := map[memberKey]bool{}
	for _, st := range all {
		if st.isCommitted() && st.SinceLastFetch >= 0 {
			isWorking[st.member()] = true
		}
	}

	for _, st := range findUnreadPartitions(all, stallTime) {
		if p := st.Position; isWorking[st.member()] {
			p.Lag, p.LagMs, p.TotalLag, p.TotalLagMs = new(int64), new(int64), new(int64), new(int64)
		}
	}
}

func (st *Measurement) isCommitted() bool { return st.query.Committed != nil }

package mirror

import (
	"time"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// tombstoneRetention is a topic's delete.retention.ms. Raising it does not bring back the tombstones
// that the source has already removed, so the earlier values still count.
type tombstoneRetention struct {
	millis *int64 // nil unless the topic is compacted
	// expiredUntilMillis is the Unix time up to which tombstones may have expired under earlier values.
	expiredUntilMillis int64
}

func (r tombstoneRetention) changedTo(millis *int64, now time.Time) tombstoneRetention {
	if r.millis != nil && (millis == nil || *millis > *r.millis) {
		r.expiredUntilMillis = max(r.expiredUntilMillis, now.UnixMilli()-*r.millis)
	}
	r.millis = millis
	return r
}

// tombstoneRetentions holds the retention of each mirrored topic, by ID. Before cluster version 10,
// only the copier remembers the earlier values.
type tombstoneRetentions map[uint64]tombstoneRetention

func (all tombstoneRetentions) changedTo(mirrors *multiraftv1.ListMirrorsResponse) tombstoneRetentions {
	next := tombstoneRetentions{}
	for _, t := range mirrors.GetTopics() {
		r := all[t.GetTopicId()].changedTo(t.DeleteRetentionMs, time.Now())
		r.expiredUntilMillis = max(r.expiredUntilMillis, t.GetTombstonesExpiredMs())
		next[t.GetTopicId()] = r
	}
	return next
}

// caughtUpAt estimates when the source had no records beyond l, for a copier that has just started. It
// returns zero if l has no records.
func (l *localPartition) caughtUpAt(t *multiraftv1.MirroredTopic) time.Time {
	if t.DeleteRetentionMs == nil || l.lastStoredAt.IsZero() {
		return l.lastStoredAt
	}

	// The previous copier may have stopped within a backlog, whose tombstones are older than the copy.
	millis := l.lastTimestampMillis
	if !t.GetExisted() {
		millis = max(millis, t.GetStartMs()) // no copied key had an expired tombstone then
	}
	return time.UnixMilli(min(millis, l.lastStoredAt.UnixMilli()))
}

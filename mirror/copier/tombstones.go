package copier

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

// tombstoneRetentions holds the retention of each mirrored topic, by ID.
type tombstoneRetentions map[uint64]tombstoneRetention

func (all tombstoneRetentions) changedTo(mirrors *multiraftv1.ListMirrorsResponse) tombstoneRetentions {
	next := tombstoneRetentions{}
	for _, t := range mirrors.GetTopics() {
		next[t.GetTopicId()] = all[t.GetTopicId()].changedTo(t.DeleteRetentionMs, time.Now())
	}
	return next
}

package dispatch

import (
	"math"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/router/settings"
)

// offsetRetentionMillis returns how long a coordinator on this node keeps unused offsets. No offsets
// expire while the node's metadata may be stale, because an operator may have raised the time.
func offsetRetentionMillis(t *Table) int64 {
	if !t.IsMetadataCurrent() {
		return math.MaxInt64
	}
	return settings.DefaultsOf(t.Meta).OffsetRetentionMinutes() * 60_000
}

func expirySettings(t *Table) actors.ExpirySettings {
	defaults := settings.DefaultsOf(t.Meta)
	return actors.ExpirySettings{
		ProducerMillis:        defaults.ProducerExpiryMillis(),
		TransactionalIDMillis: defaults.TransactionalIDExpiryMillis(),
		MayBeStale:            !t.IsMetadataCurrent(),
	}
}

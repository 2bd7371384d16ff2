package queuecontrol

import (
	"strings"
	"time"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

const (
	// PausedSetting is the group config that stops all deliveries.
	PausedSetting = "share.delivery.paused"
	// DelayHeader is the record header that delays the first delivery. Its value is a duration from
	// the record's timestamp, or a time in RFC 3339.
	DelayHeader = "multiraft.delay"
	// DelayMax is the longest delay that a producer or a worker can choose.
	DelayMax = 365 * 24 * time.Hour
)

// NewPauseRequest returns the request that pauses or resumes a queue. Resuming removes the setting,
// so that the queue equals its original definition again.
func NewPauseRequest(queue string, isPaused bool) *multiraftv1.AlterQueueRequest {
	if isPaused {
		return &multiraftv1.AlterQueueRequest{Group: queue, Settings: map[string]string{PausedSetting: "true"}}
	}
	return &multiraftv1.AlterQueueRequest{Group: queue, RemoveSettings: []string{PausedSetting}}
}

// IsPaused reports whether a queue's explicit settings stop its deliveries.
func IsPaused(settings map[string]string) bool {
	return strings.EqualFold(strings.TrimSpace(settings[PausedSetting]), "true")
}

package dispatch

import (
	"testing"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
)

func TestRetentionPauseOfRestoredTopic(t *testing.T) {
	const hour, at = 3600_000, 1000 * 3600_000
	for _, c := range []struct {
		isFinished                 bool
		retention, undeleted, want int64
	}{
		{false, hour, 0, at + 7*24*hour},
		{true, hour, 0, at + hour},
		{true, 100 * hour, 0, at + 24*hour},
		{true, hour, at + 5*hour, at + 6*hour},
		{false, 0, 0, 0},
	} {
		got := RetentionPolicyOf(&metav1.Topic{
			Config:      &metav1.TopicConfig{RetentionMs: c.retention, RetentionBytes: 7},
			Restore:     &metav1.TopicRestore{TimeMs: at, Finished: c.isFinished},
			UndeletedMs: c.undeleted,
		})
		if got.Pause.EndMillis != c.want || got.At(c.want-1).Millis != 0 || got.At(c.want-1).Bytes != 7 ||
			got.At(c.want).Millis != c.retention {
			t.Errorf("RetentionPolicyOf(%+v) = %+v, want a pause of retention by age until %d", c, got, c.want)
		}
	}
}

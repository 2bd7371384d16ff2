package health

import (
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/internal/topicsetting"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
)

func TestHealthGroupsFutureLogTimeByTopic(t *testing.T) {
	groups := []raftGroupState{
		{topic: "t", logTimeMillis: 7_200_000},
		{topic: "t", logTimeMillis: 3_600_000},
		{topic: "t", logTimeMillis: logTimeAheadMillisMax},
		{topic: "other"},
	}

	for policy, effects := range map[string]string{
		"":               ": point-in-time restore",
		"delete":         ": time-based retention, point",
		"compact":        ": compaction by age, tombstone expiry, point",
		"compact,delete": ": compaction by age, tombstone expiry, time-based retention, point",
	} {
		topic := &metav1.Topic{Name: "t", Partitions: make([]*metav1.Partition, 3), Config: &metav1.TopicConfig{
			RetentionMs: 1000,
			Compacting:  strings.Contains(policy, "compact"),
			Settings:    []*metav1.TopicSetting{{Name: topicsetting.CleanupPolicy, Value: &policy}},
		}}

		notes := futureLogTimeNotes([]*metav1.Topic{{Name: "other"}, topic}, groups, 0)
		for _, want := range []string{"2 of 3 partitions", "until 1970-01-01T02:00:00Z", effects} {
			if len(notes) != 1 || !strings.Contains(notes[0].GetWhy(), want) {
				t.Errorf("notes for the policy %q = %v, want one with %q", policy, notes, want)
			}
		}
	}
}

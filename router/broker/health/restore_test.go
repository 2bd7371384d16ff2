package health

import (
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/internal/topicsetting"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
)

func TestHealthReportsUnfinishedRestore(t *testing.T) {
	config := &metav1.TopicConfig{
		Settings: []*metav1.TopicSetting{{Name: topicsetting.CleanupPolicy, Value: new("compact")}},
	}
	topics := []*metav1.Topic{
		{Name: "plain"},
		{Name: "partial", Config: config, Restore: &metav1.TopicRestore{}},
		{Name: "complete", Config: config, Restore: &metav1.TopicRestore{Finished: true}},
	}

	if notes := unfinishedRestoreNotes(topics); len(notes) != 1 || !strings.Contains(notes[0].GetWhat(), "partial") {
		t.Errorf("unfinishedRestoreNotes() = %v, want only the topic partial", notes)
	}
	if notes := uncompactedTopicNotes(topics); len(notes) != 1 || !strings.Contains(notes[0].GetWhat(), "complete") {
		t.Errorf("uncompactedTopicNotes() = %v, want only the topic complete", notes)
	}
}

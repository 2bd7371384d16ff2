package health

import (
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/internal/topicsetting"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
)

func TestHealthReportsUncompactedTopics(t *testing.T) {
	topic := func(name, policy string, compacting bool) *metav1.Topic {
		return &metav1.Topic{
			Name: name,
			Config: &metav1.TopicConfig{
				Compacting: compacting,
				Settings:   []*metav1.TopicSetting{{Name: topicsetting.CleanupPolicy, Value: &policy}},
			},
		}
	}

	topics := []*metav1.Topic{
		{Name: "plain"},
		topic("deleting", "delete", false),
		topic("compacted", "compact", true),
		topic("old", "compact", false),
		topic("paused", "compact,delete", false),
	}

	notes := uncompactedTopicNotes(topics)
	if len(notes) != 2 || !strings.HasPrefix(notes[1].GetWhat(), "topic paused ") ||
		!strings.HasSuffix(notes[0].GetTry(), "mrctl topic alter old --compaction on") {
		t.Errorf("uncompactedTopicNotes() = %v, want the topics old and paused", notes)
	}
}

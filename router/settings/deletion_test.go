package settings

import (
	"fmt"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/internal/topicsetting"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
)

func TestFindDeletions(t *testing.T) {
	change := func(before *metav1.TopicConfig, text string) *metav1.TopicConfig {
		set := map[string]string{}
		for assignment := range strings.FieldsSeq(text) {
			name, value, _ := strings.Cut(assignment, "=")
			set[name] = value
		}

		topic := TopicProperties{Config: before, ReplicationFactor: 3}
		after, err := Predict(topic, set, nil)
		if err != nil {
			t.Fatal(err)
		}
		return after
	}

	for _, test := range []struct{ before, change, want string }{
		{"", "retention.ms=1000 retention.bytes=5", "[{retention.ms -1 1000} {retention.bytes -1 5}]"},
		{"retention.ms=1000", "retention.ms=999", "[{retention.ms 1000 999}]"},
		{"retention.ms=1000", "retention.ms=1001", "[]"},
		{"retention.ms=1000", "retention.ms=-1", "[]"},
		{"", "cleanup.policy=compact", "[{cleanup.policy  }]"},
		{"cleanup.policy=compact", "retention.ms=1000", "[]"},
		{"cleanup.policy=compact", "cleanup.policy=delete", "[{retention.ms -1 604800000}]"},
		{"cleanup.policy=compact", "delete.retention.ms=5", "[{delete.retention.ms 86400000 5}]"},
		{"", "delete.retention.ms=5", "[]"},
		{"", "remote.log.delete.on.disable=true", "[]"},
		{"remote.storage.enable=true", "remote.log.delete.on.disable=true", "[]"},
		{"remote.storage.enable=true", "remote.storage.enable=false", "[]"},
		{"remote.storage.enable=false", "remote.log.delete.on.disable=true", "[{remote.storage.enable  }]"},
		{"remote.storage.enable=true remote.log.delete.on.disable=true", "remote.storage.enable=false",
			"[{remote.storage.enable  }]"},
	} {
		before := change(nil, test.before)
		before.WasTiered = strings.Contains(test.before, topicsetting.RemoteStorageEnable)
		if got := fmt.Sprint(FindDeletions(before, change(before, test.change))); got != test.want {
			t.Errorf("FindDeletions(%q, %q) = %s, want %s", test.before, test.change, got, test.want)
		}
	}
}

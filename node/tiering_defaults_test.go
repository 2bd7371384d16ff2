package node

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

func TestDefaultTiersNewTopics(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		c := &tieredCluster{store: newTestStore(t)}
		c.cluster, c.jobQueue = startJobCluster(t, 1, withRemoteStore(c.store))
		_, err := c.AlterClusterDefaults(c.ctx,
			map[string]string{"remote.storage.enable": "true", "log.local.retention.ms": "2000"})
		must(t, err)

		for i, tt := range []struct {
			name, setting string
			retention     time.Duration
			want          string // whether the topic is tiered, and its local.retention.ms
		}{
			{"jobs", "segment.ms=1000", 0, "true 2000"},
			{"plain", "", 0, "true 2000"},
			{"own", "local.retention.ms=5", 0, "true 5"},
			{"short", "", time.Second, "true "},
			{"shorter", "retention.ms=500", 0, "true "},
			{"exempt", "remote.storage.enable=false", 0, "false "},
			{"compacted", "cleanup.policy=delete,compact", 0, "false "},
			{"__internal", "", 0, "false "},
		} {
			topic := client.NewTopic{
				Name: tt.name, Partitions: 1, Replicas: 1, Retention: client.Retention{Age: tt.retention},
			}
			if name, value, ok := strings.Cut(tt.setting, "="); ok {
				topic.Settings = map[string]string{name: value}
			}
			_, _, err := c.CreateTopicOf(c.ctx, [client.RequestIDBytes]byte{9, byte(i)}, topic)
			must(t, err)

			created, _ := c.meta().TopicByName(tt.name)
			local, _ := metadata.LookupSetting(created.GetConfig(), "local.retention.ms")
			if got := fmt.Sprintf("%t %s", created.GetConfig().GetWasTiered(), local); got != tt.want {
				t.Errorf("topic %s has tiering and local retention %q, want %q", tt.name, got, tt.want)
			}
		}

		c.produce(2)
		c.awaitAllRemote()
	})
}

func TestDefaultTieringNeedsBucket(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		_, q := startJobCluster(t, 1)
		_, err := q.AlterClusterDefaults(q.ctx, map[string]string{"remote.storage.enable": "true"})
		if !strings.Contains(fmt.Sprint(err), "--remote-storage") {
			t.Errorf("AlterClusterDefaults() = %v, want an error that names --remote-storage", err)
		}
	})
}

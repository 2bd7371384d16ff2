package mirror

import (
	"testing"

	"github.com/multiraftd/multiraftd/mirror/copier"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func TestDefaultsAreInheritedAndReported(t *testing.T) {
	testkit.Integration(t)
	withTwoClusters(t, 1, func(t *testing.T, old, here *testCluster) {
		setDefaults := func(c *testCluster, values map[string]string) {
			_, err := c.AlterClusterDefaults(t.Context(), values)
			testkit.Must(t, err)
		}
		setDefaults(old, map[string]string{"log.retention.ms": "2592000000", "message.max.bytes": "2000000"})
		setDefaults(here, map[string]string{"log.retention.ms": "3600000", "message.max.bytes": "1000"})
		_, err := old.kafkaAdmin().CreateTopic(t.Context(), 1, 1, nil, "events")
		testkit.Must(t, err)

		s := newScene(t, old, here)
		s.wantFix(s.runCheck(CheckConfig{}).Notes,
			"mrctl cluster defaults log.retention.ms=2592000000 message.max.bytes=2000000")

		s.run(copier.Config{})
		here.AwaitCopyOf(old, "events")
		s.finish()
		here.Produce("events", string(make([]byte, 2000)))
		for topic, want := range map[string]int64{"events": 2592000000, "orders": 0} {
			if got := here.describe(topic).GetRetentionMs(); got != want {
				t.Errorf("retention of %s = %d ms, want %d", topic, got, want)
			}
		}
	})
}

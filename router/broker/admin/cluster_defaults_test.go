package admin_test

import (
	"testing"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/test/testkit/brokertest"
)

func TestResetReturnsToDefaultOfCreation(t *testing.T) {
	brokertest.Run(t, brokertest.Options{}, func(t *testing.T, f *brokertest.Fixture) {
		setDefault := func(millis string) {
			f.Must(f.TopicAdmin.AlterClusterDefaults(t.Context(),
				&multiraftv1.AlterClusterDefaultsRequest{Changes: brokertest.Settings("log.retention.ms", millis)}))
		}

		setDefault("2592000000")
		id := f.CreateTopic("orders", "retention.ms", "86400000")
		setDefault("1")
		f.Must(f.TopicAdmin.AlterTopic(t.Context(), alterTopic("orders", "segment.ms", "5000")))

		reset := alterTopic("orders")
		reset.Settings = []*multiraftv1.TopicSetting{{Name: "retention.ms"}}
		f.Must(f.TopicAdmin.AlterTopic(t.Context(), reset))

		if topic, _ := f.Meta().Topic(id); topic.GetConfig().GetRetentionMs() != 2_592_000_000 {
			t.Errorf("config after the reset = %v, want a retention of 30 days", topic.GetConfig())
		}
	})
}

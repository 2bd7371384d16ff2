package settings

import (
	"testing"

	"github.com/multiraftd/multiraftd/internal/topicsetting"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
)

func TestOnlySourceLowersRetentionBelowLocalRetention(t *testing.T) {
	t.Parallel()
	for _, followsSource := range []bool{false, true} {
		topic := TopicProperties{
			Config: &metav1.TopicConfig{WasTiered: true, Settings: []*metav1.TopicSetting{
				{Name: topicsetting.LocalRetentionMs, Value: new("2000")},
				{Name: topicsetting.RemoteStorageEnable, Value: new("true")},
			}},
			ReplicationFactor: 3, FollowsSource: followsSource,
		}

		_, _, err := ApplyChanges(topic, []*metav1.TopicSetting{{Name: topicsetting.RetentionMs, Value: new("1000")}})
		if (err == nil) != followsSource {
			t.Errorf("ApplyChanges() with FollowsSource = %v returns the error %v", followsSource, err)
		}
	}
}

package metadata

import (
	"errors"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// parseSettings converts "name=value" strings to settings. A bare name deletes the setting.
func parseSettings(list ...string) (all []*metav1.TopicSetting) {
	for _, s := range list {
		name, value, set := strings.Cut(s, "=")
		all = append(all, &metav1.TopicSetting{Name: name})
		if set {
			all[len(all)-1].Value = &value
		}
	}
	return all
}

func alterTopicCmd(a *metav1.AlterTopic) []byte {
	return encodeCommand(&metav1.Command{Command: &metav1.Command_AlterTopic{AlterTopic: a}})
}

func TestSettingsPersistUntilDeleted(t *testing.T) {
	w := newFixtureWithNodes(t, "")
	w.entryClusterVersion = raftcore.Version4
	w.mustApplyCommand(createTopicCmd(1, "t", 1, 1))
	for _, x := range []struct{ change, want string }{
		{"b=1 a=2", "a=2 b=1"},
		{"b=3 c=", "a=2 b=3 c="},
		{"a", "b=3 c="},
		{"nobody", "b=3 c="},
	} {
		w.mustApplyCommand(alterTopicCmd(&metav1.AlterTopic{
			TopicId:  1,
			Settings: parseSettings(strings.Fields(x.change)...),
		}))

		// Changing only the retention must not affect the settings.
		w.mustApplyCommand(alterTopicCmd(&metav1.AlterTopic{TopicId: 1, RetentionMs: proto.Int64(5)}))
		w.reopenStateMachine()
		topic, _ := w.machine.State().Topic(1)
		want := (&metav1.TopicConfig{RetentionMs: 5, Settings: parseSettings(strings.Fields(x.want)...)})
		if !proto.Equal(topic.GetConfig(), want) {
			t.Errorf("topic config after AlterTopic(%s) = %v, want %v", x.change, topic.GetConfig(), want)
		}
	}
}

func TestRetentionChangeUpdatesKafkaSettings(t *testing.T) {
	w := newFixtureWithNodes(t, "")
	w.entryClusterVersion = raftcore.Version4
	w.mustApplyCommand(createTopicCmd(1, "t", 1, 1))
	w.mustApplyCommand(alterTopicCmd(&metav1.AlterTopic{
		TopicId:     1,
		RetentionMs: proto.Int64(5),
		Settings:    parseSettings("retention.ms=5"),
	}))

	w.mustApplyCommand(alterTopicCmd(&metav1.AlterTopic{
		TopicId:        1,
		RetentionMs:    proto.Int64(7),
		RetentionBytes: proto.Int64(9),
	}))

	topic, _ := w.machine.State().Topic(1)
	if !proto.Equal(topic.GetConfig(), &metav1.TopicConfig{
		RetentionMs:    7,
		RetentionBytes: 9,
		Settings:       parseSettings("retention.ms=7"),
	}) {
		t.Errorf("topic config after a retention change = %v, want 7 ms, 9 bytes and only the setting retention.ms=7",
			topic.GetConfig())
	}
}

func TestAlterTopicRejectsInvalidSettings(t *testing.T) {
	for _, x := range []struct {
		name         string
		entryVersion raftcore.Version
		before       string
		change       *metav1.AlterTopic
	}{
		{"in an entry that earlier builds read",
			raftcore.Version3, "", &metav1.AlterTopic{Settings: parseSettings("a=1")}},
		{"without a name", raftcore.Version4, "", &metav1.AlterTopic{Settings: parseSettings("=1")}},
		{"of a kilobyte", raftcore.Version4, "",
			&metav1.AlterTopic{Settings: parseSettings("a=" + strings.Repeat("x", SettingBytesMax))}},
		{"compacted with a retention", raftcore.Version4, "",
			&metav1.AlterTopic{RetentionMs: proto.Int64(1), Settings: parseSettings("cleanup.policy=compact")}},
		{"a retention for what is compacted",
			raftcore.Version4, "cleanup.policy=compact", &metav1.AlterTopic{RetentionBytes: proto.Int64(1)}},
	} {
		w := newFixtureWithNodes(t, "")
		w.entryClusterVersion = raftcore.Version4
		w.mustApplyCommand(createTopicCmd(1, "t", 1, 1))
		w.mustApplyCommand(alterTopicCmd(&metav1.AlterTopic{
			TopicId:  1,
			Settings: parseSettings(strings.Fields(x.before)...),
		}))

		before, _ := w.machine.State().Topic(1)
		w.entryClusterVersion = x.entryVersion
		x.change.TopicId = 1
		o := w.applyCommand(alterTopicCmd(x.change))
		if err, ok := o.Value.(error); !ok || !errors.Is(err, ErrInvalid) {
			t.Errorf("%s: AlterTopic = %v, %v, want ErrInvalid", x.name, o.Verdict, o.Value)
		}
		if after, _ := w.machine.State().Topic(1); after != before {
			t.Errorf("%s: topic after a rejected AlterTopic = %v, want it unchanged", x.name, after)
		}
	}
}

func TestCreateTopicWithSettings(t *testing.T) {
	w := newFixtureWithNodes(t, "")
	with := func(c *metav1.TopicConfig) []byte {
		return encodeCommand(&metav1.Command{Command: &metav1.Command_CreateTopic{CreateTopic: &metav1.CreateTopic{
			Name: "t", Partitions: 1, Replicas: 1, RequestId: make([]byte, RequestIDBytes), Config: c}}})
	}
	w.entryClusterVersion = raftcore.Version3
	if o := w.applyCommand(with(&metav1.TopicConfig{Settings: parseSettings("a=1")})); o.Verdict != raftcore.Refused {
		t.Errorf("CreateTopic with settings at cluster version 3 = %v, want Refused", o.Verdict)
	}

	w.entryClusterVersion = raftcore.Version4
	for _, list := range [][]*metav1.TopicSetting{
		parseSettings("b=1", "a=1"), parseSettings("a=1", "a=2"), parseSettings("a"),
	} {
		if o := w.applyCommand(with(&metav1.TopicConfig{Settings: list})); o.Verdict != raftcore.Refused {
			t.Errorf("CreateTopic(settings %v) = %v, want Refused", list, o.Verdict)
		}
	}

	w.mustApplyCommand(with(&metav1.TopicConfig{Settings: parseSettings("a=1", "b=1")}))
}

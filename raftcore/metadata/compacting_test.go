package metadata

import (
	"strings"
	"testing"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// TestAlterTopicTurnsCompactionOnAndOff alters one topic step by step, and checks whether
// compaction is enabled after each step. A rejected step must leave the topic unchanged.
func TestAlterTopicTurnsCompactionOnAndOff(t *testing.T) {
	w := newFixtureWithNodes(t, "")
	w.mustApplyCommand(createTopicCmd(1, "t", 1, 1))
	const v7, v8 = raftcore.Version7, raftcore.Version8
	for _, x := range []struct {
		name                string
		version             raftcore.Version
		settings            string
		compacting          *bool
		retentionMs         *int64
		refused, wantActive bool
	}{
		{name: "policy set by an earlier release", version: v7, settings: "cleanup.policy=compact"},
		{name: "opt-in before the upgrade", version: v7, compacting: new(true), refused: true},
		{name: "retention before the upgrade", version: v7, retentionMs: new(int64(1)), refused: true},
		{name: "same policy again", version: v8, settings: "cleanup.policy=compact"},
		{name: "retention", version: v8, retentionMs: new(int64(1))},
		{name: "opt-in", version: v8, compacting: new(true), wantActive: true},
		{name: "other setting", version: v8, settings: "a=1", wantActive: true},
		{name: "opt-out", version: v8, compacting: new(false)},
		{name: "changed policy", version: v8, settings: "cleanup.policy=compact,delete", wantActive: true},
		{
			name:       "opt-in with the delete policy",
			version:    v8,
			settings:   "cleanup.policy=delete",
			compacting: new(true),
			refused:    true,
			wantActive: true,
		},
		{name: "default policy", version: v8, settings: "cleanup.policy"},
		{
			name:       "changed policy with opt-out",
			version:    v8,
			settings:   "cleanup.policy=compact,delete",
			compacting: new(false),
		},
		{name: "same policy in another order", version: v8, settings: "cleanup.policy=delete,compact"},
	} {
		w.entryClusterVersion = x.version
		o := w.applyCommand(alterTopicCmd(&metav1.AlterTopic{
			TopicId:     1,
			Settings:    parseSettings(strings.Fields(x.settings)...),
			Compacting:  x.compacting,
			RetentionMs: x.retentionMs,
		}))

		w.reopenStateMachine()
		topic, _ := w.machine.State().Topic(1)
		if (o.Verdict == raftcore.Refused) != x.refused || topic.GetConfig().GetCompacting() != x.wantActive {
			t.Fatalf("%s: AlterTopic = %v, %v with config %v, want refused %v and compacting %v",
				x.name, o.Verdict, o.Value, topic.GetConfig(), x.refused, x.wantActive)
		}
	}
}

func TestCompactedTopicNeedsPolicyAndVersion(t *testing.T) {
	w := newFixtureWithNodes(t, "")
	for _, x := range []struct {
		version raftcore.Version
		policy  string
		want    raftcore.Verdict
	}{
		{raftcore.Version7, "compact", raftcore.Refused},
		{raftcore.Version8, "delete", raftcore.Refused},
		{raftcore.Version8, "compact", raftcore.Accepted},
	} {
		w.entryClusterVersion = x.version
		o := w.applyCommand(encodeCommand(&metav1.Command{
			Command: &metav1.Command_CreateTopic{CreateTopic: &metav1.CreateTopic{
				Name:       "t",
				Partitions: 1,
				Replicas:   1,
				RequestId:  make([]byte, RequestIDBytes),
				Config: &metav1.TopicConfig{
					Compacting: true,
					Settings:   parseSettings("cleanup.policy=" + x.policy),
				},
			}},
		}))
		if o.Verdict != x.want {
			t.Errorf("CreateTopic(compacting, cleanup.policy=%s) at cluster version %d = %v, %v, want %v",
				x.policy, x.version, o.Verdict, o.Value, x.want)
		}
	}
}

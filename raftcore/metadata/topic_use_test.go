package metadata

import (
	"fmt"
	"slices"
	"testing"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

func recordUseCmd(uses ...*metav1.TopicClient) []byte {
	return encodeCommand(&metav1.Command{
		Command: &metav1.Command_RecordTopicUse{RecordTopicUse: &metav1.TopicClients{Clients: uses}},
	})
}

func formatUses(uses []*metav1.TopicClient) (all []string) {
	for _, c := range uses {
		all = append(all, fmt.Sprint(c.GetUser(), "/", c.GetClientId(), " ", c.GetIsConsumer(), c.GetTimeMs()))
	}
	return all
}

func (w *fixture) wantUses(topicID uint64, want ...string) {
	w.t.Helper()
	w.reopenStateMachine()
	if got := formatUses(w.machine.State().TopicClients(topicID)); !slices.Equal(got, want) {
		w.t.Fatalf("TopicClients(%d) = %q, want %q", topicID, got, want)
	}
}

func TestTopicUseLastsAsLongAsTopic(t *testing.T) {
	w := newFixtureWithNodes(t, "a")
	kept, deleted := w.createNamedTopic("kept"), w.createNamedTopic("deleted")
	use := func(topicID uint64, isConsumer bool, millis int64) *metav1.TopicClient {
		return &metav1.TopicClient{
			TopicId: topicID, User: "ada", ClientId: "app", IsConsumer: isConsumer, TimeMs: millis,
		}
	}

	w.entryClusterVersion = raftcore.FeatureTopicUse.Version() - 1
	if o := w.applyCommand(recordUseCmd(use(kept, false, 1))); o.Verdict != raftcore.Invalid {
		t.Fatalf("Apply() before finalization = %v, want Invalid", o.Verdict)
	}

	w.entryClusterVersion++
	w.mustApplyCommand(recordUseCmd(use(kept, false, 20), use(deleted, false, 5), use(99, false, 5)))
	w.mustApplyCommand(recordUseCmd(use(kept, false, 10), use(kept, true, 30)))
	w.wantUses(kept, "ada/app true 30", "ada/app false 20")
	w.wantUses(99)

	w.mustApplyCommand(deleteTopicCmd(deleted))
	w.wantUses(deleted)

	w.mustApplyCommand(softDeleteCmd(kept, 40))
	w.wantUses(kept, "ada/app true 30", "ada/app false 20")
	w.mustApplyCommand(purgeDeletedTopicCmd(kept, 40))
	w.wantUses(kept)
}

func TestManyClientIDsHideNoOtherUser(t *testing.T) {
	uses := []*metav1.TopicClient{{User: "monthly", TimeMs: 1}, {User: "busy", IsConsumer: true, TimeMs: 2}}
	for i := range int64(100) {
		uses = append(uses, &metav1.TopicClient{User: "busy", ClientId: fmt.Sprint(i), TimeMs: 100 + i})
	}

	got := formatUses(LatestTopicClients(uses))
	want := []string{"busy/85 false 185", "busy/ true 2", "monthly/ false 1"}
	if len(got) != TopicClientsMax+1 || !slices.Equal(got[len(got)-3:], want) {
		t.Errorf("LatestTopicClients() = %q, want %d uses that end with %q", got, TopicClientsMax+1, want)
	}
}

package metadata

import (
	"fmt"
	"slices"
	"testing"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

func newFixtureAtLatestVersion(t *testing.T) *fixture {
	w := newFixtureWithNodes(t, "", "", "")
	w.entryClusterVersion = raftcore.LatestSupportedVersion
	w.mustApplyCommand(encodeCommand(NewRaiseVersionCommand(raftcore.LatestSupportedVersion, "cluster")))
	return w
}

func (w *fixture) createNamedTopic(name string) uint64 {
	request := int(w.machine.State().Allocators().Group)
	return w.mustApplyCommand(createTopicCmd(request, name, 1, 1)).(*metav1.Topic).GetTopicId()
}

// expireIdleStateAt does what the controller does, and restarts the state machine.
func (w *fixture) expireIdleStateAt(nowMillis int64) {
	w.t.Helper()
	if w.machine.State().HasIdleStateDue(nowMillis) {
		w.mustApplyCommand(encodeCommand(&metav1.Command{
			Command: &metav1.Command_ExpireIdleState{ExpireIdleState: nowMillis},
		}))
	}

	w.reopenStateMachine()
	if w.machine.State().HasIdleStateDue(nowMillis) {
		w.t.Fatalf("another ExpireIdleState command is due at %d", nowMillis)
	}
}

func TestOnlyConsumersQueuesWithoutTopicsExpire(t *testing.T) {
	w := newFixtureAtLatestVersion(t)
	scratch, jobs := w.createNamedTopic("scratch"), w.createNamedTopic("jobs")
	subscribe := func(name string, topic, id uint64, isFromConsumer bool) {
		w.mustApplyCommand(alterShareCmd(&metav1.AlterShareGroup{
			Name: name, Create: true, Subscribe: subscriptionTo(topic, id), IsFromConsumer: isFromConsumer,
		}))
	}

	subscribe("throwaway", scratch, 1, true)
	subscribe("returns", scratch, 2, true)
	subscribe("has-topic", jobs, 3, true)
	subscribe("created", scratch, 4, false)
	subscribe("created", scratch, 5, true)
	subscribe("adopted", scratch, 6, true)
	w.mustApplyCommand(alterShareCmd(&metav1.AlterShareGroup{
		Name: "adopted", Create: true, Exclusive: true, Subscribe: subscriptionTo(scratch, 7),
	}))
	w.mustApplyCommand(deleteTopicCmd(scratch))

	w.expireIdleStateAt(1)
	subscribe("returns", jobs, 8, true)
	w.expireIdleStateAt(UndeletePeriodMillisDefault)
	if _, ok := w.machine.State().ShareGroup("throwaway"); !ok {
		t.Error("the queue expired within one undelete period")
	}

	w.expireIdleStateAt(UndeletePeriodMillisDefault + 1)
	var got []string
	for _, g := range w.machine.State().ShareGroups() {
		got = append(got, g.GetName())
	}
	if want := []string{"adopted", "created", "has-topic", "returns"}; !slices.Equal(got, want) {
		t.Errorf("the queues %v remain, want %v", got, want)
	}
}

func TestBlockedNamesExpire(t *testing.T) {
	w := newFixtureAtLatestVersion(t)
	w.mustApplyCommand(blockAutoCreateCmd(MirrorNameReserved, "mirrored"))
	for first := 0; first < AutoCreateBlocksMax; first += AutoCreateBlocksPerCommandMax {
		var names []string
		for i := range AutoCreateBlocksPerCommandMax {
			names = append(names, fmt.Sprint("t", first+i))
		}
		w.mustApplyCommand(blockAutoCreateCmd("cause", names...))
	}

	w.expireIdleStateAt(1)
	w.mustApplyCommand(blockAutoCreateCmd("cause", "t7"))
	w.expireIdleStateAt(AutoCreateBlockMillis)
	if !w.machine.State().AutoCreateBlocks().Overflowed {
		t.Error("the overflow ended early")
	}

	w.expireIdleStateAt(AutoCreateBlockMillis + 1)
	blocks := w.machine.State().AutoCreateBlocks()
	if blocks.Overflowed || len(blocks.Listed) != 2 || !blocks.Lists("mirrored") || !blocks.Lists("t7") {
		t.Errorf("%d names remain, with overflow %v, want only mirrored and t7", len(blocks.Listed), blocks.Overflowed)
	}
}

package mirror

import (
	"fmt"
	"testing"

	"github.com/multiraftd/multiraftd/mirror/copier"
	"github.com/multiraftd/multiraftd/mirror/source"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func TestShareGroupsAreNamedWithOffsets(t *testing.T) {
	testkit.Integration(t)
	withTwoClusters(t, 1, func(t *testing.T, old, here *testCluster) {
		const want = "mrctl queue create --topic orders 'my jobs' && " +
			"mrctl queue reset --topic orders --partition 0 --to 2 'my jobs'"
		ctx := t.Context()
		old.Produce("orders", "a", "b", "c")
		old.commit("billing", 1)
		_, err := old.Queues().Create(ctx, "my jobs", []string{"orders"}, nil)
		testkit.Must(t, err)
		reset := &multiraftv1.ResetQueueRequest{Group: "my jobs", Topic: "orders", Offsets: map[uint32]int64{0: 2}}
		testkit.Must(t, old.Queues().Reset(ctx, reset))

		checked, err := Check(ctx, here.withSource(old), CheckConfig{})
		if err != nil || len(checked.Problems) > 0 || checked.Groups != 1 {
			t.Fatalf("Check() = %+v, %v, want one consumer group and no problem", checked, err)
		}
		wantFinding(t, checked.Notes, want)

		stop := here.follow(old, copier.Config{})
		here.AwaitCopyOf(old, "orders")
		here.awaitGroupState(multiraftv1.MirrorGroupState_MIRROR_GROUP_STATE_READY)
		here.awaitNoProblem()

		result, err := here.promote(old)
		testkit.Must(t, err)
		wantText(t, result.Notes, want)
		stop()

		_, err = here.Queues().Create(ctx, "my jobs", []string{"orders"}, nil)
		testkit.Must(t, err)
		wantFinding(t, here.goBack(old, 0, 0).Notes, "queue my jobs")
	})
}

func TestQueueCommandsQuoteNames(t *testing.T) {
	starts := []source.CommittedOffset{
		{TopicPartition: source.TopicPartition{Topic: "a", Partition: 0}, Offset: -1},
		{TopicPartition: source.TopicPartition{Topic: "b;", Partition: 1}, Offset: 7},
	}
	want := fmt.Sprintf("mrctl queue create --topic a --topic 'b;' %[1]s && "+
		"mrctl queue reset --topic 'b;' --partition 1 --to 7 %[1]s", "-- '-$x'")
	if got := formatQueueCommands("-$x", starts); got != want {
		t.Errorf("formatQueueCommands() = %s, want %s", got, want)
	}
}

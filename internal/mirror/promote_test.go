package mirror

import (
	"regexp"
	"testing"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// The copier of "orders" has stopped, and the copier of "events" excludes the group "billing". That
// group needs its final offset in "orders", and must get none in "events".
func TestPromoteWithOneStoppedCopier(t *testing.T) {
	testkit.Integration(t)
	withTwoClusters(t, 1, func(t *testing.T, old, here *testCluster) {
		only := func(name string) Filter { return Filter{regexp.MustCompile(name)} }
		old.produce("orders", "a", "b")
		old.commit("billing", 1)

		stop := here.follow(old, RunConfig{Topics: only("orders")})
		here.awaitGroupState(multiraftv1.MirrorGroupState_MIRROR_GROUP_STATE_READY)
		stop()

		old.commit("billing", 2)
		old.createTopic("events", 1)
		old.produce("events", "a")
		inEvents := &multiraftv1.OffsetToCommit{TopicId: old.describe("events").GetTopicId(), Offset: 1}
		for _, group := range []string{"audit", "billing"} {
			testkit.Must(t, old.CommitOffsets(t.Context(), group, inEvents))
		}

		here.follow(old, RunConfig{Topics: only("events"), Groups: only("audit")})
		here.awaitStatus("only audit is reported", func(s *multiraftv1.ListMirrorsResponse) bool {
			return len(s.GetGroups()) == 1 && s.GetGroups()[0].GetGroup() == "audit"
		})

		_, err := here.promote(old)
		testkit.Must(t, err)

		billing, err := here.DescribeConsumerGroup(t.Context(), "billing")
		testkit.Must(t, err)
		for _, p := range billing.GetPositions() {
			if p.GetTopic() != "orders" {
				t.Fatalf("billing has the position %v, want positions only in orders", p)
			}
		}
		here.wantCommitted("billing", 2)
	})
}

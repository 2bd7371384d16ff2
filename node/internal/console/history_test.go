package console_test

import (
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/test/testkit"
)

// The console's node is neither the old nor the new leader.
func TestActivityShowsTransferReason(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClockUpTo(t, time.Hour, func(t *testing.T) {
		r, _ := newClusterFixture(t)
		_, _, err := r.client.CreateTopic(r.ctx, "orders", 3, 3)
		must(t, err)
		testkit.AdvanceClock(t, 30*time.Second)

		for i, p := range r.describeTopic("orders").GetPartitions() {
			if p.GetLeader() == 2 {
				_, err = r.client.TransferLeader(r.ctx, "orders", uint32(i), 3)
				must(t, err)
			}
		}
		r.awaitPageContains("/",
			"leadership of 1 Raft group moved from node 2 to node 3, because an operator requested")
	})
}

package client_test

import (
	"testing"

	"github.com/multiraftd/multiraftd/client"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// The leader has cached the batch of a job when compaction removes that job.
func TestQueueOmitsCompactedJobOfCachedBatch(t *testing.T) {
	testkit.Integration(t)
	withWorkFixture(t, 1, "", func(t *testing.T, f *workFixture) {
		ctx, queues := t.Context(), f.admin.Queues()
		_, _, err := f.admin.CreateTopicOf(ctx, client.NewRequestID(), client.NewTopic{
			Name: "c", Partitions: 1, Replicas: 1,
			Settings: map[string]string{"cleanup.policy": "compact", "max.compaction.lag.ms": "1"},
		})
		testkit.Must(t, err)
		_, err = queues.Create(ctx, "keyed", []string{"c"}, nil)
		testkit.Must(t, err)
		_, err = f.admin.AppendOnce(ctx, "c", 0, client.Record{Key: []byte("a"), Value: []byte("first")},
			client.Record{Key: []byte("b"), Value: []byte("old")},
			client.Record{Key: []byte("b"), Value: []byte("new")})
		testkit.Must(t, err)

		receive := func(want string) {
			t.Helper()
			resp, err := queues.Receive(ctx, &multiraftv1.ReceiveRequest{Group: "keyed", WaitMs: 5000})
			jobs := resp.GetRecords()
			if err != nil || len(jobs) != 1 || string(jobs[0].GetRecord().GetValue()) != want {
				t.Fatalf("Receive() = %v, %v, want the job %q", resp, err, want)
			}
			_, err = queues.Acknowledge(ctx, "keyed", jobs[0].GetReceipt(),
				multiraftv1.AcknowledgeAction_ACKNOWLEDGE_ACTION_ACCEPT)
			testkit.Must(t, err)
		}
		isCompacted := func() bool {
			desc, err := f.admin.Describe(ctx, "c", true)
			testkit.Must(t, err)
			return desc.GetPartitions()[0].GetCleanEnd() == 3
		}

		receive("first")
		if isCompacted() {
			t.Fatal("the topic was compacted before the first fetch, want it later")
		}

		testkit.Eventually(t, "the topic is compacted", isCompacted)
		receive("new")
	})
}

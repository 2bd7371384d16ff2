package grpcapi

import (
	"slices"
	"testing"
	"time"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/reason"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// A client that appends a list of records must get the same result from a follower as from the
// leader. The test uses a list of very many empty records. If the follower forwarded that list as
// it is, the leader would reject the request for having too many nested protobuf messages.
func TestForwardedAppendMatchesLocalResult(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := newCluster(t, 3)
		ctx := testkit.Context(t)
		topic := c.nodes[1].createTopic(ctx, "t", 1, 3)
		leader, follower := c.leaderAndFollower()
		list := func(id uint64, count, valueBytes int) *multiraftv1.AppendItem {
			records := slices.Repeat([]*multiraftv1.Record{{Value: make([]byte, valueBytes)}}, count)
			return &multiraftv1.AppendItem{
				RequestId: id,
				TopicId:   topic,
				Content:   &multiraftv1.AppendItem_Records{Records: &multiraftv1.RecordList{Records: records}},
			}
		}

		const tooMany = 20000
		for _, n := range []*testNode{leader, follower} {
			inProcess := multiraftv1.NewLogServiceClient(n.services.Inside())
			_, err := inProcess.AppendOnce(access.ContextWithCaller(ctx, access.Caller{Host: "127.0.0.1"}),
				&multiraftv1.AppendOnceRequest{Item: list(0, tooMany, 0)})
			wantReason(t, err, reason.BatchTooLarge)

			// A request may contain only a limited number of nested protobuf messages, and larger
			// requests may contain more. The first item is large so that the server accepts the many
			// records of the second item.
			rpc, err := n.logClient.Append(ctx)
			must(t, err)
			sendItems(t, rpc, list(1, 1, forwardedRequestBytesMax), list(2, tooMany, 0), list(3, 0, 0), list(4, 100, 1))
			must(t, rpc.CloseSend())
			var got []string
			for _, r := range readAllAppendResults(t, rpc) {
				got = append(got, r.GetError().GetReason())
			}

			want := []string{"BATCH_TOO_LARGE", "BATCH_TOO_LARGE", "INVALID_ARGUMENT", ""}
			if !slices.Equal(got, want) {
				t.Errorf("node %d: Append error reasons = %q, want %q", n.id, got, want)
			}
		}
	})
}

func TestForwardHonorsItemLimitPerMessage(t *testing.T) {
	t.Parallel()
	f := &forwardStream{pendingByRequestID: map[uint64]*pendingAppendItem{}}
	for range pendingItemsPerStreamMax + 1 {
		f.enqueueItem(new(pendingAppendItem), new(multiraftv1.AppendItem))
	}

	first := len(f.takeItemsToSend())
	second := len(f.takeItemsToSend())
	if first != pendingItemsPerStreamMax || second != 1 {
		t.Errorf("takeItemsToSend() returned %d items, then %d, want %d, then 1",
			first, second, pendingItemsPerStreamMax)
	}
}

func TestForwardKeepsRetryDelay(t *testing.T) {
	t.Parallel()
	sent := rpcErrorf(reason.QuotaExceeded, "over quota")
	sent.retryAfter = 7 * time.Second
	for _, got := range []*rpcError{
		rpcErrorFromStatus(sent.GRPCStatus().Err()),
		rpcErrorFromAppendError(sent.toAppendError()),
	} {
		if got.retryDelay() != sent.retryAfter {
			t.Errorf("retryDelay() of a forwarded error = %v, want %v", got.retryDelay(), sent.retryAfter)
		}
	}
}

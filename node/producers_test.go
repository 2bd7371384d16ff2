package node

import (
	"context"
	"testing"
	"time"

	"google.golang.org/grpc/credentials/insecure"

	"github.com/multiraftd/multiraftd/client"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// firstBatchOfProducer returns a producer's first batch, with one record.
func firstBatchOfProducer(t *testing.T, topic uint64, producer int64) *multiraftv1.AppendItem {
	t.Helper()
	b, err := recordbatch.Encode(nil, recordbatch.Producer{ID: producer}, []recordbatch.Record{{Value: []byte("once")}})
	if err != nil {
		t.Fatal(err)
	}
	return &multiraftv1.AppendItem{TopicId: topic, Content: &multiraftv1.AppendItem_Batch{Batch: b}}
}

func TestDeduplicationSurvivesManyNewProducers(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()

		n := startNode(t)
		c, err := dialClient(t, client.Config{Addrs: []string{n.ClientAddr()}})
		must(t, err)
		defer func() { must(t, c.Close()) }()

		topic, _, err := c.CreateTopic(ctx, "t", 1, 1)
		if err != nil {
			t.Fatal(err)
		}

		conn, err := dialGRPC(t, n.ClientAddr(), insecure.NewCredentials())
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()

		log := multiraftv1.NewLogServiceClient(conn)
		once := func() *multiraftv1.Receipt {
			r, err := log.AppendOnce(ctx, &multiraftv1.AppendOnceRequest{Item: firstBatchOfProducer(t, topic, 1)})
			if err != nil {
				t.Fatal(err)
			}
			return r.GetReceipt()
		}

		if r := once(); r.GetDuplicate() {
			t.Fatalf("first append reported as a duplicate: %v", r)
		}

		appendFromNewProducers(ctx, t, log, topic, 40_000)
		if r := once(); !r.GetDuplicate() || r.GetFirstOffset() != 0 {
			t.Fatalf("retried AppendOnce() = %v, want a duplicate at offset 0", r)
		}
	})
}

// appendFromNewProducers appends one record from each of count new producers.
func appendFromNewProducers(
	ctx context.Context, t *testing.T, log multiraftv1.LogServiceClient, topic uint64, count int,
) {
	t.Helper()
	const together = 1000
	stream, err := log.Append(ctx)
	if err != nil {
		t.Fatal(err)
	}

	for sent := 0; sent < count; sent += together {
		req := &multiraftv1.AppendRequest{}
		for i := range together {
			req.Items = append(req.Items, firstBatchOfProducer(t, topic, int64(2+sent+i)))
		}

		if err := stream.Send(req); err != nil {
			t.Fatal(err)
		}

		for answered := 0; answered < together; {
			resp, err := stream.Recv()
			if err != nil {
				t.Fatal(err)
			}

			for _, r := range resp.GetResults() {
				if r.GetReceipt() == nil || r.GetReceipt().GetDuplicate() {
					t.Fatalf("new producer: got %v, want a receipt that is not a duplicate", r)
				}
			}
			answered += len(resp.GetResults())
		}
	}
}

package grpcapi

import (
	"bytes"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/router/reason"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// compressedBatch returns a batch of two highly compressible records.
func compressedBatch(t *testing.T, codec recordbatch.Codec) []byte {
	t.Helper()
	b, err := recordbatch.Compress(encodeBatch(t, recordbatch.Producer{ID: lastTestProducerID.Add(1)},
		strings.Repeat("a", 900), strings.Repeat("b", 900)), codec)
	must(t, err)
	return b
}

// readBatches returns the batches of a partition up to its current end.
func (n *testNode) readBatches(req *multiraftv1.ReadRequest) (all [][]byte) {
	n.t.Helper()
	rpc, err := n.logClient.Read(testkit.Context(n.t), req)
	must(n.t, err)
	for {
		resp, err := rpc.Recv()
		if errors.Is(err, io.EOF) {
			return all
		}
		must(n.t, err)
		all = append(all, resp.GetBatches()...)
	}
}

// A client receives compressed batches only if it sets TakesCompressed. The test reads through all
// three nodes. Only one has a replica, so the other two relay the read.
func TestReadCompressedRequiresOptIn(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := newCluster(t, 3)
		ctx := testkit.Context(t)
		topic := c.nodes[1].createTopic(ctx, "t", 1, 1)
		for _, n := range c.nodes {
			desc, err := n.logClient.Describe(ctx, &multiraftv1.DescribeRequest{
				Topic: &multiraftv1.DescribeRequest_TopicId{TopicId: topic},
			})
			must(t, err)
			if !desc.GetTakesCompressed() {
				t.Errorf("node %d: Describe().TakesCompressed = false, want true", n.id)
			}
		}

		var sent [][]byte
		for codec := recordbatch.Plain; codec <= recordbatch.Zstd; codec++ {
			b := compressedBatch(t, codec)
			sent = append(sent, b)
			retryWhileRetriable(t, func() error {
				_, err := c.nodes[1].logClient.AppendOnce(ctx, &multiraftv1.AppendOnceRequest{
					Item: newAppendItem(0, topic, 0, slices.Clone(b)),
				})
				return err
			})
		}

		for _, n := range c.nodes {
			whole := int64(2 * len(sent))
			as := readRequestFromStart(topic, 0)
			plain := readRequestFromStart(topic, 0)
			as.TakesCompressed = true
			as.ToOffset = &whole
			plain.ToOffset = &whole

			got := n.readBatches(as)
			inflated := n.readBatches(plain)
			if len(got) != len(sent) || len(inflated) != len(sent) {
				t.Fatalf("node %d: Read() returned %d batches with TakesCompressed and %d without, want %d each",
					n.id, len(got), len(inflated), len(sent))
			}

			for i := range sent {
				if !bytes.Equal(got[i][recordbatch.HeaderBytes:], sent[i][recordbatch.HeaderBytes:]) {
					t.Errorf("node %d: batch %d read with TakesCompressed differs from the appended batch, "+
						"want the same payload", n.id, i)
				}

				rs, err := recordbatch.Decode(inflated[i])
				if err != nil || len(rs) != 2 || rs[0].Offset != int64(2*i) {
					t.Errorf("node %d: Decode(batch %d read without TakesCompressed) = %d records, %v, "+
						"want 2 from offset %d", n.id, i, len(rs), err, 2*i)
				}
			}
		}
	})
}

func TestAppendValidatesCompressedBatch(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		n := newSingleNode(t)
		ctx := testkit.Context(t)
		topic := n.createTopic(ctx, "t", 1, 1)

		big, err := recordbatch.Compress(encodeBatch(t, recordbatch.None, strings.Repeat("x", testRecordBytesMax+1)),
			recordbatch.Zstd)
		must(t, err)
		large, err := recordbatch.Compress(encodeBatch(t, recordbatch.None,
			slices.Repeat([]string{strings.Repeat("x", testRecordBytesMax)}, 40)...), recordbatch.Zstd)
		must(t, err)

		cut := compressedBatch(t, recordbatch.Gzip)
		cut[len(cut)-1] ^= 1
		for want, b := range map[reason.Reason][]byte{reason.RecordTooLarge: big, reason.CorruptBatch: cut} {
			_, err := n.logClient.AppendOnce(ctx, &multiraftv1.AppendOnceRequest{Item: newAppendItem(0, topic, 0, b)})
			wantReason(t, err, want)
		}

		// The batch size limit applies to the compressed size, so this batch is accepted although its
		// uncompressed size exceeds the limit.
		if len(large) > testBatchBytesMax {
			t.Fatalf("setup: compressed batch has %d bytes, want at most %d", len(large), testBatchBytesMax)
		}

		_, err = n.logClient.AppendOnce(ctx, &multiraftv1.AppendOnceRequest{Item: newAppendItem(0, topic, 0, large)})
		must(t, err)
	})
}

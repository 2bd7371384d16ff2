package client

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/multiraftd/multiraftd/client/clienttest"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/test/testkit"
)

var testCodecs = []Compression{Gzip, Snappy, LZ4, Zstd}

// appendRecorder records the items that a client sends on Append streams.
type appendRecorder struct {
	mu    sync.Mutex
	items []*multiraftv1.AppendItem
}

func (w *appendRecorder) interceptStream(
	ctx context.Context,
	desc *grpc.StreamDesc,
	conn *grpc.ClientConn,
	method string,
	open grpc.Streamer,
	opts ...grpc.CallOption,
) (grpc.ClientStream, error) {
	s, err := open(ctx, desc, conn, method, opts...)
	return &recordedStream{s, w}, err
}

type recordedStream struct {
	grpc.ClientStream
	recorder *appendRecorder
}

func (t *recordedStream) SendMsg(m any) error {
	if req, ok := m.(*multiraftv1.AppendRequest); ok {
		t.recorder.mu.Lock()
		for _, it := range req.GetItems() {
			t.recorder.items = append(t.recorder.items, &multiraftv1.AppendItem{
				Traceparent: it.GetTraceparent(),
				Content:     &multiraftv1.AppendItem_Batch{Batch: bytes.Clone(it.GetBatch())},
			})
		}
		t.recorder.mu.Unlock()
	}
	return t.ClientStream.SendMsg(m)
}

// openRecordingClient returns a client and a recorder of the items that it sends.
func openRecordingClient(t *testing.T, cluster *clienttest.Cluster) (*Client, *appendRecorder) {
	t.Helper()
	w := &appendRecorder{}
	c := openTestClient(t, Config{
		Addrs:       cluster.Addrs(),
		DialOptions: []grpc.DialOption{grpc.WithChainStreamInterceptor(w.interceptStream)},
	})
	return c, w
}

// countRetries returns the number of resent batches, and checks that each was resent with identical
// bytes.
func (w *appendRecorder) countRetries(t *testing.T) (n int) {
	t.Helper()
	w.mu.Lock()
	defer w.mu.Unlock()

	first := map[recordbatch.Producer][]byte{}
	for _, it := range w.items {
		info, err := recordbatch.Check(it.GetBatch())
		if err != nil {
			t.Fatal(err)
		}

		p := recordbatch.Producer{ID: info.ProducerID, Epoch: info.Epoch, Sequence: info.BaseSequence}
		if was, ok := first[p]; ok {
			n++
			if !bytes.Equal(was, it.GetBatch()) {
				t.Errorf("batch with sequence %d was resent with different bytes, want identical bytes", p.Sequence)
			}
		}

		first[p] = it.GetBatch()
	}

	return n
}

func TestCompressedExactlyOnceUnderFaults(t *testing.T) {
	t.Parallel()
	for _, compression := range testCodecs {
		t.Run(compression.String(), func(t *testing.T) {
			testkit.WithFakeClock(t, func(t *testing.T) {
				cluster, _ := startCluster(t, 3)
				cluster.CreateTopic("t", 1)
				cluster.SetFault(randomFaults(uint64(compression), clienttest.NotLeader, clienttest.Overloaded,
					clienttest.UnknownLost, clienttest.UnknownStored, clienttest.BreakBefore, clienttest.BreakAfter))

				c, sent := openRecordingClient(t, cluster)
				p := newTestProducer(t, c, "t", ProducerConfig{BatchBytes: 4 << 10, Compression: compression})
				appendNumberedRecords(t, p, 0, 5000)
				wantNumberedRecords(t, cluster, "t", 0, 5000)

				// Require only half of the batches to be compressed. Small batches are sent
				// uncompressed, because compression would enlarge them.
				if all, n := cluster.Batches("t", 0), cluster.Compressed("t", 0); !p.Compresses() || n < all/2 {
					t.Errorf("%d of %d stored batches are compressed, want at least half and Compresses() = true",
						n, all)
				}
				if sent.countRetries(t) == 0 {
					t.Error("no batch was resent, want the injected faults to cause a retry")
				}
				wantReadRange(t, newTestReader(t, c, ReadConfig{ResponseBytes: 1000}), 0, 5000)
			})
		})
	}
}

func TestCompressedBatchRetriedOnStaleNode(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		cluster, c := startCluster(t, 1)
		cluster.CreateTopic("t", 1)
		p := newTestProducer(t, c, "t", ProducerConfig{Compression: LZ4})
		if !p.Compresses() {
			t.Fatal("Compresses() = false on a cluster that supports compression, want true")
		}

		refusals := 0
		cluster.SetFault(func(clienttest.Call) clienttest.Fault {
			if refusals == 3 {
				return clienttest.None
			}
			refusals++
			return clienttest.VersionUnknown
		})

		ctx := testContext(t)
		// A batch that does not shrink is sent uncompressed, so the record must compress well.
		if _, err := p.Append(ctx, 0, Record{Value: make([]byte, 4096)}); err != nil {
			t.Fatal(err)
		}

		if err := p.Flush(ctx); err != nil || refusals != 3 || cluster.Compressed("t", 0) != 1 {
			t.Errorf("Flush() = %v after %d refusals, with %d compressed batches stored, want nil, 3 and 1",
				err, refusals, cluster.Compressed("t", 0))
		}
	})
}

func TestCopyingBatchesPreservesCompression(t *testing.T) {
	cluster, c := startCluster(t, 1)
	for _, name := range []string{"from", "as", "plain"} {
		cluster.CreateTopic(name, 1)
	}

	appendNumberedRecords(t, newTestProducer(t, c, "from", ProducerConfig{Compression: Gzip}), 0, 1000)
	for _, x := range []struct {
		to         string
		compressed bool
		want       int
	}{{"as", true, cluster.Compressed("from", 0)}, {"plain", false, 0}} {
		r, err := c.NewReader(testContext(t), "from", ReadConfig{Compressed: x.compressed})
		if err != nil {
			t.Fatal(err)
		}

		batches := readAllBatches(t, r)
		p := newTestProducer(t, c, x.to, ProducerConfig{})
		for _, b := range batches {
			if _, err := p.AppendBatch(testContext(t), 0, b); err != nil {
				t.Fatal(err)
			}
		}

		if err := p.Flush(testContext(t)); err != nil {
			t.Fatal(err)
		}

		wantNumberedRecords(t, cluster, x.to, 0, 1000)
		if n := cluster.Compressed(x.to, 0); n != x.want {
			t.Errorf("copy to topic %q stored %d compressed batches, want %d", x.to, n, x.want)
		}
	}
}

func TestCompressedBatchKeepsTraceparent(t *testing.T) {
	const sampled, not = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01",
		"00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-00"
	cluster, _ := startCluster(t, 1)
	cluster.CreateTopic("t", 1)

	c, sent := openRecordingClient(t, cluster)
	p := newTestProducer(t, c, "t", ProducerConfig{Compression: Zstd, Linger: time.Hour})
	for _, header := range []string{"no context", not, sampled} {
		_, err := p.Append(testContext(t), 0, Record{
			Value:   []byte(strings.Repeat("v", 1000)),
			Headers: []Header{{Key: traceparentKey, Value: []byte(header)}},
		})
		if err != nil {
			t.Fatal(err)
		}
	}

	if err := p.Flush(testContext(t)); err != nil {
		t.Fatal(err)
	}
	if len(sent.items) != 1 || sent.items[0].GetTraceparent() != sampled {
		t.Errorf("sent items %v, want one with the sampled traceparent", sent.items)
	}
}

// BenchmarkCompress encodes and compresses a batch of log lines, as the compressor does. B/record
// is the size of a record on the wire and on disk.
func BenchmarkCompress(b *testing.B) {
	for _, compression := range slices.Insert(slices.Clone(testCodecs), 0, NoCompression) {
		b.Run(compression.String(), func(b *testing.B) {
			var records []Record
			for i := range 2000 {
				records = append(records, Record{
					TimestampMillis: int64(i),
					Value: fmt.Appendf(nil,
						"2026-12-23T21:55:%02d.%03dZ INFO request served path=/orders/%d status=200 bytes=%d",
						i%60, i%1000, i*7919%100_000, i*31%9000),
				})
			}

			var size int
			for b.Loop() {
				var built recordbatch.Builder
				for i := range records {
					built.Add(&records[i])
				}

				packed, err := built.Batch(recordbatch.None)
				if err == nil {
					packed, err = recordbatch.Compress(packed, compression)
				}
				if err != nil {
					b.Fatal(err)
				}
				size = len(packed)
			}

			b.ReportMetric(float64(size)/float64(len(records)), "B/record")
		})
	}
}

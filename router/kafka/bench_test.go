package kafka_test

import (
	"errors"
	"io"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/encoding"
	_ "google.golang.org/grpc/encoding/proto" // registers the codec that discardCodec wraps
	"google.golang.org/grpc/mem"

	"github.com/multiraftd/multiraftd/client"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// BenchmarkRequestRoundTrip measures the overhead of a request that needs no waiting, with one
// request in flight at a time.
func BenchmarkRequestRoundTrip(b *testing.B) {
	c := startCluster(b, 1)
	w := c.dial(c.Nodes[1].KafkaAddrs()[0])
	req := kmsg.NewRequestFormatter().AppendRequest(nil, &kmsg.ApiVersionsRequest{}, 1)
	for b.Loop() {
		w.send(req)
		w.readResponse()
	}
}

// BenchmarkRead reads the same eight batches of 120 KB over the Kafka protocol and over gRPC. The
// clients do not decode the responses.
func BenchmarkRead(b *testing.B) {
	c := startCluster(b, 1)
	c.createTopic("t", 1)
	topic, err := c.goClient.Describe(c.ctx, "t", false)
	must(b, err)

	bytes := 0
	for range 8 {
		records := make([]client.Record, 120)
		for i := range records {
			records[i].Value = make([]byte, 1000)
			bytes += len(records[i].Value)
		}
		_, err := c.goClient.AppendOnce(c.ctx, "t", 0, records...)
		must(b, err)
	}

	b.Run("kafka", func(b *testing.B) {
		fetch := kmsg.NewRequestFormatter().AppendRequest(nil,
			&kmsg.FetchRequest{
				Version:       11,
				ReplicaID:     -1,
				MaxWaitMillis: 100,
				MinBytes:      1,
				MaxBytes:      50 << 20,
				SessionEpoch:  -1,
				Topics: []kmsg.FetchRequestTopic{{
					Topic:      "t",
					Partitions: []kmsg.FetchRequestTopicPartition{{PartitionMaxBytes: 1 << 20, CurrentLeaderEpoch: -1}},
				}},
			}, 1)

		w := c.dial(c.Nodes[1].KafkaAddrs()[0])
		b.SetBytes(int64(bytes))
		b.ReportAllocs()
		for b.Loop() {
			w.send(fetch)
			if n := w.discardResponse(); n < bytes {
				b.Fatalf("Fetch returned %d bytes, want at least %d", n, bytes)
			}
		}
	})

	b.Run("grpc", func(b *testing.B) {
		conn, err := grpc.NewClient(c.Nodes[1].ClientAddr(), grpc.WithTransportCredentials(insecure.NewCredentials()),
			grpc.WithStaticStreamWindowSize(4<<20), grpc.WithStaticConnWindowSize(4<<20))
		must(b, err)
		defer conn.Close()

		got := &discardCodec{CodecV2: encoding.GetCodecV2("proto")}
		req := &multiraftv1.ReadRequest{
			TopicId:  topic.GetTopicId(),
			From:     &multiraftv1.ReadRequest_Offset{},
			MaxBytes: 1 << 20,
		}

		b.SetBytes(int64(bytes))
		b.ReportAllocs()
		for b.Loop() {
			got.receivedBytes = 0
			rpc, err := multiraftv1.NewLogServiceClient(conn).Read(c.ctx, req, grpc.ForceCodecV2(got),
				grpc.MaxCallRecvMsgSize(8<<20))
			for err == nil {
				_, err = rpc.Recv()
			}

			if !errors.Is(err, io.EOF) || got.receivedBytes < bytes {
				b.Fatalf("Read() = %d bytes, %v, want at least %d bytes and EOF", got.receivedBytes, err, bytes)
			}
		}
	})
}

// discardResponse reads and discards one response, and returns its size.
func (w *rawConn) discardResponse() int {
	w.t.Helper()
	size := w.readSize()
	n, err := io.CopyN(io.Discard, w.Conn, int64(size))
	must(w.t, err)
	return int(n)
}

// discardCodec is a gRPC codec that counts received bytes instead of decoding them.
type discardCodec struct {
	encoding.CodecV2
	receivedBytes int
}

func (d *discardCodec) Unmarshal(data mem.BufferSlice, _ any) error {
	d.receivedBytes += data.Len()
	return nil
}

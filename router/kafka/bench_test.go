package kafka_test

import (
	"errors"
	"io"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/encoding"
	_ "google.golang.org/grpc/encoding/proto" // the codec that discarding is made of
	"google.golang.org/grpc/mem"

	"github.com/multiraftd/multiraftd/client"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// BenchmarkOneRequestAtATime is what a request costs of which nothing is to be waited for, on a connection that is at rest before.
func BenchmarkOneRequestAtATime(b *testing.B) {
	c := start(b, 1)
	w := c.dial(c.Nodes[1].KafkaAddrs()[0])
	req := kmsg.NewRequestFormatter().AppendRequest(nil, &kmsg.ApiVersionsRequest{}, 1)
	for b.Loop() {
		w.send(req)
		w.answer()
	}
}

// BenchmarkRead reads the same eight batches of 120 KB over both protocols. The clients look at nothing.
func BenchmarkRead(b *testing.B) {
	c := start(b, 1)
	c.topic("t", 1)
	topic, err := c.ours.Describe(c.ctx, "t", false)
	must(b, err)
	bytes := 0
	for range 8 {
		records := make([]client.Record, 120)
		for i := range records {
			records[i].Value = make([]byte, 1000)
			bytes += len(records[i].Value)
		}
		_, err := c.ours.AppendOnce(c.ctx, "t", 0, records...)
		must(b, err)
	}
	b.Run("kafka", func(b *testing.B) {
		fetch := kmsg.NewRequestFormatter().AppendRequest(nil, &kmsg.FetchRequest{Version: 11, ReplicaID: -1, MaxWaitMillis: 100, MinBytes: 1, MaxBytes: 50 << 20, SessionEpoch: -1,
			Topics: []kmsg.FetchRequestTopic{{Topic: "t", Partitions: []kmsg.FetchRequestTopicPartition{{PartitionMaxBytes: 1 << 20, CurrentLeaderEpoch: -1}}}}}, 1)
		w := c.dial(c.Nodes[1].KafkaAddrs()[0])
		b.SetBytes(int64(bytes))
		b.ReportAllocs()
		for b.Loop() {
			w.send(fetch)
			if n := w.skip(); n < bytes {
				b.Fatalf("%d bytes", n)
			}
		}
	})
	b.Run("grpc", func(b *testing.B) {
		conn, err := grpc.NewClient(c.Nodes[1].ClientAddr(), grpc.WithTransportCredentials(insecure.NewCredentials()),
			grpc.WithStaticStreamWindowSize(4<<20), grpc.WithStaticConnWindowSize(4<<20))
		must(b, err)
		defer conn.Close()
		got := &discarding{CodecV2: encoding.GetCodecV2("proto")}
		req := &multiraftv1.ReadRequest{TopicId: topic.GetTopicId(), From: &multiraftv1.ReadRequest_Offset{}, MaxBytes: 1 << 20}
		b.SetBytes(int64(bytes))
		b.ReportAllocs()
		for b.Loop() {
			got.bytes = 0
			rpc, err := multiraftv1.NewLogServiceClient(conn).Read(c.ctx, req, grpc.ForceCodecV2(got), grpc.MaxCallRecvMsgSize(8<<20))
			for err == nil {
				_, err = rpc.Recv()
			}
			if !errors.Is(err, io.EOF) || got.bytes < bytes {
				b.Fatalf("%d bytes, %v", got.bytes, err)
			}
		}
	})
}

// skip passes over an answer and returns its size.
func (w *wire) skip() int {
	w.t.Helper()
	size := w.size()
	n, err := io.CopyN(io.Discard, w.Conn, int64(size))
	must(w.t, err)
	return int(n)
}

// discarding counts what comes and leaves messages empty.
type discarding struct {
	encoding.CodecV2
	bytes int
}

func (d *discarding) Unmarshal(data mem.BufferSlice, _ any) error {
	d.bytes += data.Len()
	return nil
}

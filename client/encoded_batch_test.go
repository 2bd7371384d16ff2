package client

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"testing"

	"github.com/multiraftd/multiraftd/client/clienttest"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// readAllBatches calls NextBatch until io.EOF.
func readAllBatches(t *testing.T, r *Reader) (batches [][]byte) {
	t.Helper()
	for {
		b, err := r.NextBatch(testContext(t))
		if errors.Is(err, io.EOF) {
			return batches
		}
		if err != nil {
			t.Fatal(err)
		}
		batches = append(batches, b)
	}
}

func TestNextBatchResumesAfterFaults(t *testing.T) {
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		cluster, c := startClusterWithRecords(t, 3, 2000)
		want := cluster.Batches("t", 0)
		calls := 0
		cluster.SetFault(func(call clienttest.Call) clienttest.Fault {
			calls++
			if call.Read && calls%3 == 0 {
				return clienttest.BreakBefore
			}
			return clienttest.None
		})

		r := newTestReader(t, c, ReadConfig{ResponseBytes: 1000})
		got := readAllBatches(t, r)
		if len(got) != want || r.Offset() != 2000 {
			t.Fatalf("NextBatch returned %d batches up to offset %d, want %d up to offset 2000",
				len(got), r.Offset(), want)
		}

		records, err := cluster.Records("t", 0)
		if err != nil {
			t.Fatal(err)
		}

		next := int64(0)
		for _, b := range got {
			rs, err := recordbatch.Decode(b)
			if err != nil || rs[0].Offset != next {
				t.Fatalf("Decode(batch) = %v, %v, want records from offset %d", rs, err, next)
			}

			for i := range rs {
				if string(rs[i].Value) != string(records[next].Value) {
					t.Fatalf("value read at offset %d = %q, want %q", next, rs[i].Value, records[next].Value)
				}
				next++
			}
		}
	})
}

func TestFirstBatchMayPrecedeStartOffset(t *testing.T) {
	_, c := startClusterWithRecords(t, 1, 100)
	r := newTestReader(t, c, ReadConfig{From: Offset(7)})
	first, err := r.NextBatch(testContext(t))
	if err != nil {
		t.Fatal(err)
	}

	info, err := recordbatch.ParseHeader(first)
	if err != nil || info.BaseOffset > 7 || info.BaseOffset+int64(info.Count) <= 7 ||
		r.Offset() != info.BaseOffset+int64(info.Count) {
		t.Fatalf("first batch has header %+v, %v and Offset() = %d, want a batch containing offset 7 and "+
			"Offset() at its end", info, err, r.Offset())
	}
}

// encodeBatches encodes n batches of one to four records each. The records' values are consecutive
// numbers. Each batch already has a producer ID and a base offset, as if it had been read from
// another cluster.
func encodeBatches(t *testing.T, n int) (batches [][]byte, records int) {
	t.Helper()
	for i := range n {
		var rs []Record
		for range 1 + i%4 {
			// The first record has timestamp 0, which AppendBatch must preserve.
			rs = append(rs, Record{Value: fmt.Append(nil, records), TimestampMillis: int64(records)})
			records++
		}

		b, err := recordbatch.Encode(nil, recordbatch.Producer{ID: 99, Epoch: 3, Sequence: 1 << 20}, rs)
		if err != nil {
			t.Fatal(err)
		}

		recordbatch.SetBase(b, 1<<40, 77)
		batches = append(batches, b)
	}
	return batches, records
}

func TestAppendBatchExactlyOnceUnderFaults(t *testing.T) {
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		cluster, c := startCluster(t, 3)
		cluster.CreateTopic("t", 1)
		cluster.SetFault(randomFaults(3, clienttest.NotLeader, clienttest.Overloaded, clienttest.UnknownLost,
			clienttest.UnknownStored, clienttest.BreakBefore, clienttest.BreakAfter))

		p := newTestProducer(t, c, "t", ProducerConfig{})
		batches, records := encodeBatches(t, 100)
		for _, b := range batches {
			given := bytes.Clone(b)
			if _, err := p.AppendBatch(testContext(t), 0, b); err != nil {
				t.Fatal(err)
			}
			if !bytes.Equal(given, b) {
				t.Fatal("AppendBatch modified the caller's batch, want it unchanged")
			}
			clear(b) // AppendBatch must have copied b
		}

		if err := p.Flush(testContext(t)); err != nil {
			t.Fatal(err)
		}
		wantStoredBatches(t, cluster, len(batches), records)
	})
}

func TestAppendBatchRenewsExpiredProducerID(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		cluster, c := startCluster(t, 1)
		cluster.CreateTopic("t", 1)
		p := newTestProducer(t, c, "t", ProducerConfig{})
		batches, records := encodeBatches(t, 20)
		for i, b := range batches {
			if i == 10 {
				if err := p.Flush(testContext(t)); err != nil {
					t.Fatal(err)
				}
				cluster.ForgetProducers("t", 0)
			}

			if _, err := p.AppendBatch(testContext(t), 0, b); err != nil {
				t.Fatal(err)
			}
		}

		if err := p.Flush(testContext(t)); err != nil {
			t.Fatal(err)
		}
		wantStoredBatches(t, cluster, len(batches), records)
	})
}

// wantStoredBatches checks that the partition holds exactly the batches from encodeBatches.
func wantStoredBatches(t *testing.T, cluster *clienttest.Cluster, batches, records int) {
	t.Helper()
	got, err := cluster.Records("t", 0)
	if n := cluster.Batches("t", 0); err != nil || n != batches || len(got) != records {
		t.Fatalf("partition has %d batches and %d records (error %v), want %d and %d",
			n, len(got), err, batches, records)
	}

	for i, r := range got {
		if string(r.Value) != fmt.Sprint(i) || r.TimestampMillis != int64(i) || r.Offset != int64(i) {
			t.Fatalf("stored record = %+v, want value, timestamp and offset %d", r, i)
		}
	}
}

func TestAppendAndAppendBatchKeepOrder(t *testing.T) {
	cluster, c := startCluster(t, 1)
	cluster.CreateTopic("t", 1)
	p := newTestProducer(t, c, "t", ProducerConfig{Linger: 1 << 40})
	batch, err := recordbatch.Encode(nil, recordbatch.None, []Record{{Value: []byte("b")}})
	if err != nil {
		t.Fatal(err)
	}

	for range 3 {
		if _, err := p.Append(testContext(t), 0, Record{Value: []byte("r")}); err != nil {
			t.Fatal(err)
		}
		if _, err := p.AppendBatch(testContext(t), 0, batch); err != nil {
			t.Fatal(err)
		}
	}

	if err := p.Flush(testContext(t)); err != nil {
		t.Fatal(err)
	}

	rs, err := cluster.Records("t", 0)
	var values []byte
	for _, r := range rs {
		values = append(values, r.Value...)
	}

	if err != nil || string(values) != "rbrbrb" {
		t.Errorf("values stored by alternating Append and AppendBatch = %q, %v, want \"rbrbrb\"", values, err)
	}
}

func TestAppendBatchRejectsInvalidInput(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		cluster, c := startCluster(t, 1)
		cluster.CreateTopic("t", 1)
		p := newTestProducer(t, c, "t", ProducerConfig{BufferBytes: 1})
		good, err := recordbatch.Encode(nil, recordbatch.None, []Record{{}})
		if err != nil {
			t.Fatal(err)
		}

		bad := bytes.Clone(good)
		bad[len(bad)-1]++
		for _, tt := range []struct {
			partition int
			batch     []byte
			want      Reason
		}{
			{0, nil, InvalidBatch},
			{0, bad, InvalidBatch},
			{1, good, UnknownPartition},
			{AnyPartition, good, UnknownPartition},
		} {
			if _, err := p.AppendBatch(testContext(t), tt.partition, tt.batch); !errors.Is(err, tt.want) {
				t.Errorf("AppendBatch(partition %d, %d bytes) = %v, want %s", tt.partition, len(tt.batch), err, tt.want)
			}
		}

		cluster.MoveLeader("t", 0, 0)
		if _, err := p.AppendBatch(testContext(t), 0, good); err != nil {
			t.Fatal(err)
		}

		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if _, err := p.AppendBatch(ctx, 0, good); !errors.Is(err, context.Canceled) {
			t.Errorf("AppendBatch(canceled context) with a full buffer = %v, want context.Canceled", err)
		}
	})
}

func TestCreateTopicDedupesByRequestID(t *testing.T) {
	cluster, c := startCluster(t, 1)
	one := [RequestIDBytes]byte{1}
	two := [RequestIDBytes]byte{2}
	create := func(request [RequestIDBytes]byte) (uint64, error) {
		id, _, err := c.CreateTopicOf(testContext(t), request, NewTopic{Name: "t", Partitions: 2, Replicas: 1})
		return id, err
	}
	first, err := create(one)
	if err != nil {
		t.Fatal(err)
	}
	if again, err := create(one); err != nil || again != first {
		t.Errorf("CreateTopicOf(same request ID) = topic %d, %v, want topic %d", again, err, first)
	}
	if _, err := create(two); !errors.Is(err, TopicExists) {
		t.Errorf("CreateTopicOf(different request ID) = %v, want TopicExists", err)
	}

	cluster.DeleteTopic("t")
	if id, err := create(one); err != nil || id == first {
		t.Errorf("CreateTopicOf(same request ID) after deletion = topic %d, %v, want a new topic ID", id, err)
	}
}

package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/client/clienttest"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// startClusterWithRecords starts a cluster whose topic "t" holds the numbers 0 to n-1 in its only
// partition.
func startClusterWithRecords(t *testing.T, nodes, n int) (*clienttest.Cluster, *Client) {
	t.Helper()
	cluster, c := startCluster(t, nodes)
	cluster.CreateTopic("t", 1)
	appendNumberedRecords(t, newTestProducer(t, c, "t", ProducerConfig{BatchBytes: 400}), 0, n)
	return cluster, c
}

func newTestReader(t *testing.T, c *Client, cfg ReadConfig) *Reader {
	t.Helper()
	r, err := c.NewReader(testContext(t), "t", cfg)
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() {
		if err := r.Close(); err != nil {
			t.Error(err)
		}
	})
	return r
}

// wantReadRange checks that r returns the offsets in [from, to) and then, without Follow, io.EOF.
func wantReadRange(t *testing.T, r *Reader, from, to int64) {
	t.Helper()
	for want := from; want < to; want++ {
		rec, err := r.Next(testContext(t))
		if err != nil {
			t.Fatalf("Next() at offset %d failed: %v", want, err)
		}
		if rec.Offset != want || string(rec.Value) != fmt.Sprint(want) {
			t.Fatalf("Next() = offset %d, value %q, want offset and value %d", rec.Offset, rec.Value, want)
		}
	}

	if r.cfg.Follow {
		return
	}
	if rec, err := r.Next(testContext(t)); !errors.Is(err, io.EOF) {
		t.Fatalf("Next() after the last record = %+v, %v, want io.EOF", rec, err)
	}
}

func TestReaderReadsRequestedOffsetRange(t *testing.T) {
	_, c := startClusterWithRecords(t, 1, 100)
	for _, tt := range []struct {
		from, to   Position
		first, end int64
	}{
		{Start(), End(), 0, 100},
		{Position{}, Position{}, 0, 100},
		{Offset(37), End(), 37, 100},
		{Offset(37), Offset(41), 37, 41},
		{Offset(37), Offset(37), 37, 37},
		{End(), End(), 100, 100},
		{Time(time.UnixMilli(1)), Offset(3), 0, 3},
	} {
		wantReadRange(t, newTestReader(t, c, ReadConfig{From: tt.from, To: tt.to}), tt.first, tt.end)
	}
}

func TestReaderResumesAfterFaults(t *testing.T) {
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		cluster, c := startClusterWithRecords(t, 3, 500)
		cluster.SetFault(randomFaults(3, clienttest.NoLeader, clienttest.BreakBefore))
		r := newTestReader(t, c, ReadConfig{From: Offset(7), ResponseBytes: 1})
		wantReadRange(t, r, 7, 500)
		if start, end := r.Bounds(); start != 0 || end != 500 {
			t.Errorf("Bounds() = %d, %d, want 0, 500", start, end)
		}
	})
}

func TestReaderStopsAtInitialEndOffset(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		cluster, c := startClusterWithRecords(t, 2, 50)
		r := newTestReader(t, c, ReadConfig{ResponseBytes: 1})
		if _, err := r.Next(testContext(t)); err != nil {
			t.Fatal(err)
		}

		p := newTestProducer(t, c, "t", ProducerConfig{})
		if _, err := p.Append(testContext(t), 0, Record{Value: []byte("later")}); err != nil {
			t.Fatal(err)
		}
		if err := p.Flush(testContext(t)); err != nil {
			t.Fatal(err)
		}

		cluster.StopNode(1)
		wantReadRange(t, r, 1, 50)
	})
}

func TestReaderFollowsNewRecords(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		cluster, c := startClusterWithRecords(t, 2, 10)
		r := newTestReader(t, c, ReadConfig{Follow: true})
		wantReadRange(t, r, 0, 10)
		ctx, cancel := context.WithCancel(testContext(t))
		time.AfterFunc(10*time.Millisecond, cancel)
		if _, err := r.Next(ctx); !errors.Is(err, context.Canceled) {
			t.Fatalf("Next() canceled while waiting for records = %v, want context.Canceled", err)
		}

		cluster.StopNode(1)
		p := newTestProducer(t, c, "t", ProducerConfig{})
		for i := 10; i < 20; i++ {
			if _, err := p.Append(testContext(t), 0, Record{Value: fmt.Append(nil, i)}); err != nil {
				t.Fatal(err)
			}
		}
		wantReadRange(t, r, 10, 20)
	})
}

func TestReaderReportsOffsetOutOfRange(t *testing.T) {
	_, c := startClusterWithRecords(t, 1, 10)
	_, err := newTestReader(t, c, ReadConfig{From: Offset(11)}).Next(testContext(t))
	var e *Error
	if !errors.Is(err, OffsetOutOfRange) || !errors.As(err, &e) || e.Metadata["high_watermark"] != "10" {
		t.Fatalf("Next() at offset 11 = %v, want OffsetOutOfRange with high_watermark 10", err)
	}
	if _, err := c.NewReader(testContext(t), "t", ReadConfig{Partition: 1}); !errors.Is(err, UnknownPartition) {
		t.Fatalf("NewReader(missing partition) = %v, want UnknownPartition", err)
	}
}

func TestReaderRetryTimeout(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		cluster, c := startClusterWithRecords(t, 1, 10)
		r := newTestReader(t, c, ReadConfig{RetryTimeout: 10 * time.Millisecond})
		cluster.StopNode(1)
		if _, err := r.Next(testContext(t)); !errors.Is(err, ErrUnreachable) {
			t.Fatalf("Next() with the cluster down = %v, want ErrUnreachable", err)
		}
	})
}

func TestReaderDetectsGapAndCorruption(t *testing.T) {
	r := &Reader{topic: "t", nextOffset: 5, endOffset: -1}
	records := newBatch(&partitionQueue{}, testStartTime)
	records.addRecord(&Record{Value: []byte("x")}, 1)
	if err := records.assignSequenceNumber(testProducerID); err != nil {
		t.Fatal(err)
	}

	setBaseOffset(records.encodedWithSequence, 6)
	if err := r.decodeIntoRecordBuffer(records.encodedWithSequence); !errors.Is(err, ErrGap) {
		t.Fatalf("decodeIntoRecordBuffer(base offset 6) at offset 5 = %v, want ErrGap", err)
	}

	records.encodedWithSequence[len(records.encodedWithSequence)-1] ^= 1
	if err := r.decodeIntoRecordBuffer(records.encodedWithSequence); err == nil || errors.Is(err, ErrGap) {
		t.Fatalf("decodeIntoRecordBuffer(corrupt batch) = %v, want an error other than ErrGap", err)
	}
}

func TestReaderAllIteratesToEnd(t *testing.T) {
	_, c := startClusterWithRecords(t, 1, 25)
	n := 0
	for rec, err := range newTestReader(t, c, ReadConfig{}).All(testContext(t)) {
		if err != nil || rec.Offset != int64(n) {
			t.Fatalf("All() yielded %+v, %v, want offset %d", rec, err, n)
		}
		n++
	}

	if n != 25 {
		t.Fatalf("All() yielded %d records, want 25", n)
	}
}

package client

import (
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/client/clienttest"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func TestTopicRetentionCreateAndAlter(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		_, c := startCluster(t, 2)
		ctx := testContext(t)
		id, _, err := c.CreateTopicOf(ctx, NewRequestID(), NewTopic{
			Name: "t", Partitions: 1, Replicas: 1, Retention: Retention{Age: time.Hour, Bytes: 1 << 30},
		})
		if err != nil {
			t.Fatal(err)
		}

		bytes := int64(5)
		altered, now, err := c.AlterTopic(ctx, "t", RetentionChange{Bytes: &bytes})
		if err != nil || altered != id || now != (Retention{time.Hour, 5}) {
			t.Fatalf("AlterTopic(Bytes 5) = topic %d, %+v, %v, want topic %d, Age 1h, Bytes 5", altered, now, err, id)
		}

		forever := time.Duration(0)
		_, now, err = c.AlterTopic(ctx, "t", RetentionChange{Age: &forever})
		if err != nil || now != (Retention{0, 5}) {
			t.Fatalf("AlterTopic(Age 0) = %+v, %v, want Age 0, Bytes 5", now, err)
		}

		desc, err := c.Describe(ctx, "t", false)
		if err != nil || desc.GetRetentionMs() != 0 || desc.GetRetentionBytes() != 5 {
			t.Fatalf("Describe() = %v, %v, want retention_ms 0, retention_bytes 5", desc, err)
		}
		if _, _, err := c.AlterTopic(ctx, "u", RetentionChange{Bytes: &bytes}); !errors.Is(err, UnknownTopic) {
			t.Fatalf("AlterTopic(missing topic) = %v, want UnknownTopic", err)
		}
	})
}

func TestDeleteTopicRetryIsIdempotent(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		cluster, c := startCluster(t, 2)
		cluster.CreateTopic("t", 1)
		var calls atomic.Int32
		cluster.SetFault(func(clienttest.Call) clienttest.Fault {
			if calls.Add(1) == 1 {
				return clienttest.BreakAfter
			}
			return clienttest.None
		})

		if id, err := c.DeleteTopic(testContext(t), "t"); err != nil || id != 1 || calls.Load() != 2 {
			t.Fatalf("DeleteTopic() with a lost response = ID %d, %v after %d attempts, want ID 1 after 2",
				id, err, calls.Load())
		}
		if _, err := c.DeleteTopic(testContext(t), "t"); !errors.Is(err, UnknownTopic) {
			t.Fatalf("DeleteTopic(deleted topic) = %v, want UnknownTopic", err)
		}
	})
}

func TestRecreatedTopicRejectsOldID(t *testing.T) {
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		cluster, c := startCluster(t, 2)
		ctx := testContext(t)
		cluster.CreateTopic("t", 1)
		p := newTestProducer(t, c, "t", ProducerConfig{})
		appendNumberedRecords(t, p, 0, 3)

		r, err := c.NewReader(ctx, "t", ReadConfig{Follow: true})
		if err != nil {
			t.Fatal(err)
		}

		for range 3 {
			if _, err := r.Next(ctx); err != nil {
				t.Fatal(err)
			}
		}

		if _, err := c.DeleteTopic(ctx, "t"); err != nil {
			t.Fatal(err)
		}

		cluster.CreateTopic("t", 1)
		if _, err := p.Append(ctx, 0, Record{}); err != nil {
			t.Fatal(err)
		}
		if err := p.Flush(ctx); !errors.Is(err, UnknownTopic) {
			t.Errorf("Flush() after the topic was recreated = %v, want UnknownTopic", err)
		}
		if _, err := r.Next(ctx); !errors.Is(err, UnknownTopic) {
			t.Errorf("Next() after the topic was recreated = %v, want UnknownTopic", err)
		}
		if records, err := cluster.Records("t", 0); err != nil || len(records) != 0 {
			t.Errorf("Records(recreated topic) = %d records, %v, want 0", len(records), err)
		}

		// Unlike the Producer, AppendOnce looks up the topic name again and finds the new topic.
		if _, err := c.AppendOnce(ctx, "t", 0, Record{}); err != nil {
			t.Errorf("AppendOnce(recreated topic) failed: %v", err)
		}
		if err := r.Close(); err != nil {
			t.Error(err)
		}
	})
}

func TestAppendOnceFindsRecreatedTopic(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		cluster, c := startCluster(t, 2)
		// AppendOnce caches topic metadata. In the second iteration the cached topic ID is stale. In
		// the third, the cached partition count is too low.
		for partition := range 3 {
			cluster.CreateTopic("t", max(2, partition+1))
			receipt, err := c.AppendOnce(testContext(t), "t", partition, Record{})
			if err != nil || receipt.Offset != 0 {
				t.Errorf("AppendOnce() after topic creation %d = %+v, %v, want offset 0", partition+1, receipt, err)
			}
			cluster.DeleteTopic("t")
		}

		if _, err := c.AppendOnce(testContext(t), "t", 0, Record{}); !errors.Is(err, UnknownTopic) {
			t.Errorf("AppendOnce(deleted topic) = %v, want UnknownTopic", err)
		}
	})
}

func TestReaderSkipsToNewLogStartOffset(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		cluster, c := startCluster(t, 1)
		ctx := testContext(t)
		cluster.CreateTopic("t", 1)
		for range 3 {
			if _, err := c.AppendOnce(ctx, "t", 0, Record{}); err != nil {
				t.Fatal(err)
			}
		}

		reads := 0
		cluster.SetFault(func(call clienttest.Call) clienttest.Fault {
			// The fake cluster calls this function when a stream opens and before each response.
			// Simulate retention deleting a record at two of those calls:
			//
			//   - Call 2 comes before the first response of the first stream.
			//   - Call 5 comes before the second response of the second stream, which opens at call 3.
			reads++
			if reads == 2 || reads == 5 {
				return clienttest.Truncated
			}
			return clienttest.None
		})

		r, err := c.NewReader(ctx, "t", ReadConfig{ResponseBytes: 1})
		if err != nil {
			t.Fatal(err)
		}
		if rec, err := r.Next(ctx); err != nil || rec.Offset != 1 {
			t.Fatalf("Next() after truncation = %+v, %v, want offset 1", rec, err)
		}
		if _, err := r.Next(ctx); err != nil {
			t.Fatalf("Next() at offset 2 failed: %v", err)
		}

		r, err = c.NewReader(ctx, "t", ReadConfig{From: Offset(0)})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := r.Next(ctx); !errors.Is(err, OffsetOutOfRange) {
			t.Fatalf("Next() below the log start offset = %v, want OffsetOutOfRange", err)
		}
	})
}

func TestCreateTopicChecksFirstOffsets(t *testing.T) {
	_, c := startCluster(t, 1)
	ctx := testContext(t)
	create := func(request byte, offsets ...int64) error {
		_, _, err := c.CreateTopicOf(ctx, [RequestIDBytes]byte{request}, NewTopic{
			Name:         "t" + string('0'+rune(request)),
			Partitions:   2,
			Replicas:     1,
			FirstOffsets: offsets,
		})
		return err
	}

	for range 2 {
		if err := create(1, 0, 7); err != nil {
			t.Fatal(err)
		}
	}

	if r, err := c.AppendOnce(ctx, "t1", 1, Record{}); err != nil || r.Offset != 7 {
		t.Errorf("AppendOnce() = %+v, %v, want the configured first offset 7", r, err)
	}
	if err := create(1); !errors.Is(err, ErrFirstOffsets) {
		t.Errorf("CreateTopicOf(same request ID, no FirstOffsets) = %v, want ErrFirstOffsets", err)
	}

}

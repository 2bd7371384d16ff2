package client

import (
	"errors"
	"testing"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func TestProducerKeepOffsets(t *testing.T) {
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		cluster, c := startCluster(t, 1)
		cluster.CreateTopic("t", 1)
		ctx := testContext(t)
		cfg := ProducerConfig{KeepOffsets: true}
		p := newTestProducer(t, c, "t", cfg)
		if _, err := p.Append(ctx, 0, Record{}); !errors.Is(err, InvalidArgument) {
			t.Errorf("Append() with KeepOffsets = %v, want InvalidArgument", err)
		}

		appendAt := func(first, last int64) (int64, error) {
			b, err := recordbatch.EncodeWithOffsets(nil, recordbatch.None, []Record{{Offset: first}, {Offset: last}})
			if err != nil {
				t.Fatal(err)
			}

			ticket, err := p.AppendBatch(ctx, 0, b)
			if err != nil {
				t.Fatal(err)
			}
			return ticket.Wait(ctx)
		}

		if offset, err := appendAt(5, 9); offset != 5 || err != nil {
			t.Fatalf("AppendBatch(offsets 5 and 9) = offset %d, %v, want offset 5", offset, err)
		}
		if _, err := appendAt(9, 12); err == nil {
			t.Error("AppendBatch() below the high watermark succeeded, want an error")
		}
		if _, err := appendAt(20, 21); err == nil {
			t.Error("AppendBatch() with KeepOffsets succeeded after a failed batch, want an error")
		}
		if records, err := cluster.Records("t", 0); err != nil || len(records) != 2 || records[1].Offset != 9 {
			t.Errorf("Records() = %+v, %v, want 2 records, the last at offset 9", records, err)
		}
	})
}

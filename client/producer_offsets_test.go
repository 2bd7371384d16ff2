package client

import (
	"errors"
	"testing"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

func TestProducerKeepOffsets(t *testing.T) {
	t.Parallel()
	cluster, c := startCluster(t, 1)
	cluster.CreateTopic("t", 1)
	ctx, cfg := testContext(t), ProducerConfig{KeepOffsets: true}
	if _, err := c.NewProducer(ctx, "t", cfg); !errors.Is(err, UpgradeIncomplete) {
		t.Fatalf("NewProducer on an old cluster: %v", err)
	}
	cluster.SetVersion(8)
	p := newTestProducer(t, c, "t", cfg)
	if _, err := p.Append(ctx, 0, Record{}); !errors.Is(err, InvalidArgument) {
		t.Errorf("Append: %v", err)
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
		t.Fatalf("the batch was stored at offset %d: %v", offset, err)
	}
	if _, err := appendAt(9, 12); err == nil {
		t.Error("a batch below the high watermark was stored")
	}
	if _, err := appendAt(20, 21); err == nil {
		t.Error("a batch was stored after a failed one")
	}
	if records, err := cluster.Records("t", 0); err != nil || len(records) != 2 || records[1].Offset != 9 {
		t.Errorf("stored records: %+v, %v", records, err)
	}
}

package client

import (
	"errors"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/test/testkit"
)

func TestProducerFindsAddedPartitions(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		_, c := startCluster(t, 3)
		ctx := testContext(t)
		if _, _, err := c.CreateTopic(ctx, "t", 1, 1); err != nil {
			t.Fatal(err)
		}

		p := newTestProducer(t, c, "t", ProducerConfig{})
		appendNumberedRecords(t, p, 0, 3)
		if _, ready, err := c.AddPartitions(ctx, "t", 4); err != nil || !ready {
			t.Fatalf("AddPartitions(t, 4) = ready %v, %v, want ready", ready, err)
		}
		if _, _, err := c.AddPartitions(ctx, "t", 3); !errors.Is(err, InvalidArgument) {
			t.Errorf("AddPartitions(t, 3) on 4 partitions = %v, want InvalidArgument", err)
		}
		if _, err := p.Append(ctx, 3, Record{Value: []byte("x")}); !errors.Is(err, UnknownPartition) {
			t.Errorf("Append(new partition) before a metadata refresh = %v, want UnknownPartition", err)
		}

		p.mu.Lock()
		p.nextMetadataRefreshAt = time.Time{} // make the metadata refresh due
		p.mu.Unlock()

		for p.Partitions() != 4 {
			testkit.AdvanceClock(t, 100*time.Millisecond)
			if _, err := p.Append(ctx, AnyPartition, Record{Value: []byte("x")}); err != nil {
				t.Fatal(err)
			}
		}

		appendNumberedRecords(t, p, 3, 3)
	})
}

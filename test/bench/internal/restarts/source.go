package restarts

import (
	"context"
	"encoding/binary"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// timestampProducer periodically appends a record to each partition, with the current time as its
// value.
type timestampProducer struct {
	cl         *kgo.Client
	partitions int
}

func (s *timestampProducer) newRecord(partition int) *kgo.Record {
	return &kgo.Record{
		Partition: int32(partition),
		Value:     binary.BigEndian.AppendUint64(nil, uint64(time.Now().UnixNano())),
	}
}

// awaitPartitionsWritable waits until every partition accepts records.
func (s *timestampProducer) awaitPartitionsWritable(ctx context.Context) error {
	var first []*kgo.Record
	for p := range s.partitions {
		first = append(first, s.newRecord(p))
	}
	return s.cl.ProduceSync(ctx, first...).FirstErr()
}

// producePeriodically produces until ctx is done or a record fails.
func (s *timestampProducer) producePeriodically(ctx context.Context) error {
	failed := make(chan error, 1)
	onProduceResult := func(_ *kgo.Record, err error) {
		if err != nil {
			select {
			case failed <- err:
			default:
			}
		}
	}

	tick := time.NewTicker(produceInterval)
	defer tick.Stop()

	for {
		select {
		case <-ctx.Done():
			return nil
		case err := <-failed:
			return err
		case <-tick.C:
			for p := range s.partitions {
				s.cl.Produce(context.Background(), s.newRecord(p), onProduceResult)
			}
		}
	}
}

// recordCreationTime returns the creation time stored in a record.
func recordCreationTime(r *kgo.Record) time.Time {
	return time.Unix(0, int64(binary.BigEndian.Uint64(r.Value)))
}

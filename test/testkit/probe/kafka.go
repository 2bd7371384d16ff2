package probe

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"
)

// Kafka describes one task for a new franz-go client.
type Kafka struct {
	Options    []kgo.Opt
	Topic      string
	Partitions int
	// Name is unique. It is the transactional ID or the consumer group, and starts each record's value.
	Name string
}

// Values returns the value that Produce and Transact write to each partition.
func (k Kafka) Values() (values []string) {
	for i := range k.Partitions {
		values = append(values, fmt.Sprintf("%s-%d", k.Name, i))
	}
	return values
}

func (k Kafka) withClient(task func(*kgo.Client) error, opts ...kgo.Opt) error {
	cl, err := kgo.NewClient(slices.Concat(k.Options, opts,
		[]kgo.Opt{kgo.RecordPartitioner(kgo.ManualPartitioner())})...)
	if err != nil {
		return err
	}
	defer cl.Close()
	return task(cl)
}

func (k Kafka) writeToAllPartitions(ctx context.Context, cl *kgo.Client) error {
	// Otherwise the client's goroutines would wait for the ID on a mutex, which stops a fake clock.
	if _, _, err := cl.ProducerID(ctx); err != nil {
		return err
	}

	var records []*kgo.Record
	for i, value := range k.Values() {
		records = append(records, &kgo.Record{Topic: k.Topic, Partition: int32(i), Value: []byte(value)})
	}

	// An idempotent producer ignores its context while a request is in flight.
	return errors.Join(cl.ProduceSync(ctx, records...).FirstErr(), ctx.Err())
}

// Produce writes to every partition.
func (k Kafka) Produce(ctx context.Context) error {
	return k.withClient(func(cl *kgo.Client) error { return k.writeToAllPartitions(ctx, cl) })
}

// Transact writes to every partition in one transaction.
func (k Kafka) Transact(ctx context.Context) error {
	return k.withClient(func(cl *kgo.Client) error {
		if err := cl.BeginTransaction(); err != nil {
			return err
		}
		if err := k.writeToAllPartitions(ctx, cl); err != nil {
			return err
		}
		return cl.EndTransaction(ctx, kgo.TryCommit)
	}, kgo.TransactionalID(k.Name))
}

// ConsumeAndCommit joins a new group, reads from every partition, and commits the offsets.
func (k Kafka) ConsumeAndCommit(ctx context.Context) error {
	return k.withClient(func(cl *kgo.Client) error {
		for seen := map[int32]bool{}; len(seen) < k.Partitions; {
			fetches := cl.PollFetches(ctx)

			// The client reports that it has to join again, for example after its coordinator has moved.
			if err := fetches.Err(); err != nil && !errors.As(err, new(*kgo.ErrGroupSession)) {
				return err
			}
			fetches.EachRecord(func(r *kgo.Record) { seen[r.Partition] = true })
		}
		return cl.CommitUncommittedOffsets(ctx)
	}, kgo.ConsumerGroup(k.Name), kgo.ConsumeTopics(k.Topic), kgo.DisableAutoCommit())
}

// AcceptJobs joins a share group, and returns once the acceptance of some records is confirmed.
func (k Kafka) AcceptJobs(ctx context.Context, queue string) error {
	confirmed, confirm := context.WithCancel(ctx)
	defer confirm()

	return k.withClient(func(cl *kgo.Client) error {
		for confirmed.Err() == nil {
			cl.PollFetches(confirmed).EachRecord(func(r *kgo.Record) { r.Ack(kgo.AckAccept) })
		}
		return ctx.Err()
	}, kgo.ShareGroup(queue), kgo.ConsumeTopics(k.Topic),
		kgo.ShareAckCallback(func(_ *kgo.Client, results kgo.ShareAckResults) {
			if len(results) > 0 && results.Ok() {
				confirm()
			}
		}))
}

package mirror

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sync/errgroup"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

// shortQuietPeriod is long enough for the producer to reach its longest backoff.
const shortQuietPeriod = 2 * time.Second

// promotion holds the seconds from the end of the quiet period to two events.
type promotion struct{ commandExit, firstWrite float64 }

func (b *benchmark) runPromote(ctx context.Context) error {
	var all []promotion
	for round := range b.rounds {
		promoted, err := b.source.createTopic(ctx, fmt.Sprint("promote-", round), fewPartitions, recordsPerMB)
		if err != nil {
			return err
		}

		err = b.withTarget(ctx, promoted, func(t *target) error {
			if err := t.startMirror(ctx); err != nil {
				return err
			}

			p, err := t.promote(ctx, shortQuietPeriod)
			all = append(all, p)
			return err
		})
		if err != nil {
			return err
		}
	}

	b.reportPromotions(fewPartitions, all...)
	return nil
}

func (b *benchmark) reportPromotions(partitions int, all ...promotion) {
	suffix := fmt.Sprintf(", %d partitions, worst of %d, in s", partitions, len(all))
	exit := slices.Max(harness.Values(all, func(p promotion) float64 { return p.commandExit }))
	write := slices.Max(harness.Values(all, func(p promotion) float64 { return p.firstWrite }))

	b.results.Add("Quiet period's end to the exit of promote"+suffix, harness.FormatNumber(exit))
	b.goals.AddUpperLimitGoal("Quiet period's end to the first write"+suffix, resumeGoalSeconds, write)
}

// retryBackoff approximates the Java producer's default: 100 ms, doubled up to 1 s, with jitter.
func retryBackoff(failures int) time.Duration {
	backoff := min(time.Second, 50*time.Millisecond<<min(failures, 5))
	return backoff - rand.N(backoff/5)
}

// promote promotes the topic while a producer waits. It counts the quiet period from the start of
// the command, so the results include the command's start-up.
func (t *target) promote(ctx context.Context, quiet time.Duration) (p promotion, err error) {
	ctx, cancel := context.WithTimeout(ctx, waitTimeout)
	defer cancel()

	producer, err := t.Connect(kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.RetryBackoffFn(retryBackoff), kgo.MetadataMinAge(100*time.Millisecond))
	if err != nil {
		return p, err
	}
	defer producer.Close()

	record := t.topic.nextRecord()
	quietEnd := time.Now().Add(quiet)
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error {
		err := producer.ProduceSync(ctx, record).FirstErr()
		p.firstWrite = time.Since(quietEnd).Seconds()
		return err
	})
	group.Go(func() error {
		err := t.runMrctl(ctx, "mirror", "promote", "--source", t.source.propertiesFile, "--all",
			"--quiet", quiet.String())
		p.commandExit = time.Since(quietEnd).Seconds()
		return err
	})

	err = group.Wait()
	if err == nil && (p.firstWrite < 0 || t.topic.indexOf(record) != t.topic.records-1) {
		err = fmt.Errorf("the first write got offset %d after %.2f s, want the cut after the quiet period",
			record.Offset, p.firstWrite)
	}
	return p, err
}

package copies

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/internal/copyplan"
	"github.com/multiraftd/multiraftd/mirror"
	"github.com/multiraftd/multiraftd/mirror/clusters"
	"github.com/multiraftd/multiraftd/mirror/copier"
	kafkasource "github.com/multiraftd/multiraftd/mirror/source"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// copierDelay is more than the longest interval at which the copier reads any state of its source.
const copierDelay = 35 * time.Second

func (tr *trial) prepareMirror() func(flags) error {
	tr.want = tr.observeSource()
	tr.target = startTarget(tr.t, tr.s.target)

	return func(passed flags) error {
		omissions := clusters.Omissions{
			NoRecordTimes: passed[copyplan.RecordTimes],
			NoSettings:    passed[copyplan.TopicSettings],
			NoSchemas:     passed[copyplan.Schemas],
			NoProtection:  passed[copyplan.Protection],
			NoQueues:      passed[copyplan.Queues],
		}

		pair := tr.openPair()
		stop, err := tr.startCopier(pair, omissions)
		if err != nil {
			return err
		}
		defer stop()

		tr.source.denyLate()
		tr.source.continueWork()
		cfg := mirror.PromoteConfig{
			Omissions: omissions, Quiet: 10 * time.Second, Timeout: commandTimeout, OnWait: func(string) {},
		}

		if !tr.s.forced {
			tr.source.retryDeadJobs()
			tr.want = tr.observeSource()
			_, err = mirror.Promote(tr.target.ctx, pair, cfg)
			return err
		}

		testkit.AdvanceClock(tr.t, copierDelay)
		stop()

		// The standby lacks this last progress.
		tr.source.consume(firstGroup)
		tr.want = tr.observeSource()
		tr.source.stop()
		tr.letRecordsExpire()

		_, err = mirror.ForcePromote(tr.target.ctx, tr.commandClient(), cfg)
		return err
	}
}

// retryDeadJobs removes an obstacle of the promotion. The dead jobs must then arrive like the others.
func (src *source) retryDeadJobs() {
	queue, err := src.Queues().Describe(src.ctx, queueName)
	if errors.Is(err, client.UnknownQueue) {
		return
	}
	src.must(err)

	for _, p := range queue.GetPartitions() {
		_, err := src.Queues().RetryDead(src.ctx, &multiraftv1.RetryDeadRecordsRequest{
			Group: queueName, TopicId: p.GetTopicId(), Partition: p.GetPartition(),
		})
		src.must(err)
	}
}

func (tr *trial) openPair() *clusters.Pair {
	cfg := kafkasource.Config{Brokers: tr.source.kafkaAddrs(), Dial: testkit.NetworkOf(tr.t).Dial}
	kafka, err := cfg.Open(tr.source.kafkaLogin()...)
	testkit.Must(tr.t, err)
	tr.t.Cleanup(kafka.Close)
	return clusters.NewPair(kafka, tr.commandClient())
}

// startCopier returns the copier's error if it ends by itself within its first seconds.
func (tr *trial) startCopier(pair *clusters.Pair, omissions clusters.Omissions) (stop func(), err error) {
	logger := slog.New(slog.NewTextHandler(tr.t.Output(), &slog.HandlerOptions{Level: slog.LevelWarn}))
	cfg := copier.Config{Omissions: omissions, Logger: logger}

	ctx, cancel := context.WithCancel(tr.target.ctx)
	result := make(chan error, 1)
	go func() {
		result <- copier.Run(ctx, pair, cfg)
		close(result)
	}()

	select {
	case err := <-result:
		cancel()
		return func() {}, err
	case <-time.After(3 * time.Second):
	}

	return func() {
		cancel()
		if err := <-result; err != nil {
			tr.t.Errorf("the copier failed: %v", err)
		}
	}, nil
}

// mirrorFlags lists the kinds of state that the copier omits if it gets their flag.
var mirrorFlags = []copyplan.Kind{copyplan.RecordTimes, copyplan.Schemas, copyplan.Protection, copyplan.Queues}

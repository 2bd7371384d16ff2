package compaction

import (
	"context"
	"errors"
	"fmt"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

// kafkaSettings make Kafka start compaction sooner than its default of 15 s, and delete the
// replaced segments sooner than its default of 60 s.
var kafkaSettings = []string{"min.insync.replicas=2", "log.cleaner.backoff.ms=250", "log.segment.delete.delay.ms=1000"}

// cluster is a running Kafka or multiraftd cluster of three servers.
type cluster struct {
	*harness.Cluster
	disk diskSampler
}

// withCluster starts the servers of a system, calls measure, kills the servers and deletes their
// data. serverFlags apply only to multiraftd.
func withCluster(
	ctx context.Context,
	o *options,
	system string,
	serverFlags []string,
	measure func(context.Context, *options, *cluster) error,
) error {
	servers, err := harness.Start(ctx, harness.Config{
		Name:           system,
		BinDir:         o.binDir,
		UseApacheKafka: system == apacheKafka,
		KafkaSettings:  kafkaSettings,
		Flags:          serverFlags,
	})
	if err != nil {
		return err
	}

	c := &cluster{Cluster: servers}
	err = c.disk.sampleDuring(ctx, c.DataDirs, o.diskGBMax*1e9, func(ctx context.Context) error {
		return measure(ctx, o, c)
	})
	if err = errors.Join(err, c.Close()); err != nil {
		return fmt.Errorf("%s: %w", system, err)
	}
	return nil
}

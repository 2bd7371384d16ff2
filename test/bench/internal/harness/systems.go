package harness

import (
	"context"
	"errors"
)

// These are the values of the flag -systems.
const (
	Multiraftd = "multiraftd"
	Kafka      = "kafka"       // acknowledges records without fsync, which is Kafka's default
	KafkaFsync = "kafka-fsync" // fsyncs every batch
)

// SystemConfig returns the configuration of Multiraftd, Kafka or KafkaFsync.
func SystemConfig(system, binDir string) Config {
	config := Config{
		Name:           system,
		BinDir:         binDir,
		UseApacheKafka: system != Multiraftd,
		KafkaSettings:  []string{"min.insync.replicas=2"},
	}

	if system == KafkaFsync {
		config.KafkaSettings = append(config.KafkaSettings, "log.flush.interval.messages=1")
	}
	return config
}

// MeasureOnNewCluster starts a cluster, calls measure, and closes the cluster.
func MeasureOnNewCluster[T any](ctx context.Context, config Config, measure func(*Cluster) (*T, error)) (*T, error) {
	c, err := Start(ctx, config)
	if err != nil {
		return nil, err
	}

	result, err := measure(c)
	return result, errors.Join(err, c.Close())
}

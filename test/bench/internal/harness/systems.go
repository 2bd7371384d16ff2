package harness

import (
	"context"
	"errors"
)

// These are the values of the flag -systems.
const (
	Multiraftd = "multiraftd"
	Kafka      = "kafka" // acknowledges records without fsync, which is Kafka's default
)

// SystemConfig returns the configuration of Multiraftd or Kafka.
func SystemConfig(system, binDir string) Config {
	return Config{
		Name:           system,
		BinDir:         binDir,
		UseApacheKafka: system != Multiraftd,
		KafkaSettings:  []string{"min.insync.replicas=2"},
	}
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

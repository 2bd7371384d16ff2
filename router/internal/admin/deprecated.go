package admin

import (
	"context"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
)

// CreateTopic creates a topic and waits until its partitions have leaders or ctx is about to
// expire. config holds the retention limits, and settings holds the Kafka topic configs.
//
// Deprecated: Use CreateTopicFromSpec.
func (d *Direct) CreateTopic(
	ctx context.Context,
	name string,
	partitions, replicas uint32,
	config *metav1.TopicConfig,
	settings []*metav1.TopicSetting,
) error {
	_, err := d.CreateTopicFromSpec(ctx, TopicSpec{
		Name:              name,
		Partitions:        partitions,
		ReplicationFactor: replicas,
		Retention:         config,
		Settings:          settings,
	})
	return err
}

// AddPartitions is AddAssignedPartitions with automatic placement.
//
// Deprecated: Use AddAssignedPartitions.
func (d *Direct) AddPartitions(ctx context.Context, t *metav1.Topic, partitions uint32) error {
	return d.AddAssignedPartitions(ctx, t, partitions, nil)
}

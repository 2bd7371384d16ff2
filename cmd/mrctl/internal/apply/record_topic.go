package apply

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/internal/topicsetting"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// prepareRecordTopic creates RecordTopic, or makes sure that the existing topic keeps its entries.
// A Kafka client may have auto-created it with a retention time. It returns the replication factor.
func (r *runner) prepareRecordTopic(ctx context.Context, cluster *clusterState) (replicas uint32, err error) {
	ctx, cancel := context.WithTimeout(ctx, r.Timeout)
	defer cancel()

	config := map[string]string{topicsetting.CleanupPolicy: metadata.CompactPolicy}
	live := cluster.topics[RecordTopic]
	if live == nil {
		replicas = min(topicsetting.DefaultReplicationFactor, cluster.usableNodeCount)
		err = createTopic(ctx, r.client, client.NewTopic{
			Name:       RecordTopic,
			Partitions: 1,
			Replicas:   replicas,
			Settings:   config,
		})
		if errors.Is(err, client.TopicExists) {
			return replicas, nil // a concurrent run created the topic
		}
		return replicas, err
	}

	switch {
	case metadata.CleanupPolicyOf(liveConfig(live)) != metadata.CleanupPolicies{Compact: true}:
		config[topicsetting.RetentionMs] = formatLimit(0)
		config[topicsetting.RetentionBytes] = formatLimit(0)
		_, err = r.client.AlterTopicWith(ctx, RecordTopic, client.TopicChange{Settings: config})
	case !live.GetCompacting():
		// The topic was created before the cluster supported compaction.
		err = r.client.SetCompaction(ctx, RecordTopic, true)
	}
	return live.GetReplicas(), err
}

// growRecordTopic raises the replication factor of RecordTopic after the cluster has grown. A
// failure does not stop the run, so it is reported like that of a topic in the file.
func (r *runner) growRecordTopic(ctx context.Context, cluster *clusterState, current uint32) (Result, error) {
	result := Result{Kind: kindTopic, Name: RecordTopic}
	wanted := min(topicsetting.DefaultReplicationFactor,
		cmp.Or(r.file.defaultReplicas, cluster.nodeCount-cluster.drainingNodeCount))
	if current >= wanted {
		return result, nil
	}

	ctx, cancel := context.WithTimeout(ctx, r.Timeout)
	defer cancel()

	_, err := r.client.AlterReplicas(ctx, RecordTopic, wanted)
	if err == nil {
		result.Changes = []string{fmt.Sprintf("change replicas from %d to %d", current, wanted)}
	}
	return result, err
}

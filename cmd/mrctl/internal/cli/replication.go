package cli

import (
	"context"
	"errors"
	"fmt"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/internal/topicsetting"
	"github.com/multiraftd/multiraftd/router/settings"
)

// CreateWithDefaultReplication calls create with the default replication factor. If the cluster sets
// none and has too few nodes for the built-in one, it retries with the number of nodes. It returns
// the replication factor that it used.
//
// It counts the nodes only after the first attempt fails, because counting needs more permissions
// than creating a topic does. Draining nodes are counted too, as they are for auto-created topics.
// A drain therefore never lowers the replication factor of a new topic.
func CreateWithDefaultReplication(
	ctx context.Context, c *client.Client, defaults settings.ClusterDefaults, create func(replicas uint32) error,
) (uint32, error) {
	replicas := defaults.ReplicationFactor(topicsetting.DefaultReplicationFactor)
	rejected := create(replicas)
	if !errors.Is(rejected, client.NotEnoughNodes) {
		return replicas, rejected
	}
	if _, isSet := defaults[settings.DefaultReplicationFactor]; isSet {
		return 0, fmt.Errorf("%w; use --replicas, or lower %s with mrctl cluster defaults", rejected,
			settings.DefaultReplicationFactor)
	}

	status, err := c.ClusterStatus(ctx)
	if err != nil {
		return 0, fmt.Errorf("the cluster has too few nodes for the default replication factor of %d; "+
			"set a lower one with --replicas. mrctl could not count the nodes to lower it automatically: %w",
			topicsetting.DefaultReplicationFactor, err)
	}

	nodes := uint32(len(status.GetNodes()))
	if nodes >= topicsetting.DefaultReplicationFactor {
		return 0, fmt.Errorf("%w; use --replicas to set a lower replication factor", rejected)
	}
	return nodes, create(nodes)
}

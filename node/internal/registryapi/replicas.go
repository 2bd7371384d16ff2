package registryapi

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/registry"
)

const replicationTimeout = 3 * time.Second

var errReplicaLags = errors.New("the imported ID may belong to an interrupted registration; " +
	"wait until all replicas of topic " + registry.Topic + " have caught up")

// awaitReplicated waits until no node can hold a log of t that diverges below offset. It gives up early,
// because the other changes of this node wait meanwhile.
func (c *topicClient) awaitReplicated(ctx context.Context, t *metav1.Topic, offset int64) error {
	ctx, cancel := context.WithTimeout(c.asNode(ctx), replicationTimeout)
	defer cancel()
	return retry(ctx, func() error { return c.checkReplicated(ctx, t, offset) })
}

func (c *topicClient) checkReplicated(ctx context.Context, t *metav1.Topic, offset int64) error {
	admin := multiraftv1.NewAdminServiceClient(c.Conn)
	cluster, err := admin.ClusterStatus(ctx, &multiraftv1.ClusterStatusRequest{})
	if err != nil {
		return err
	}

	// All nodes count, because one that is down keeps a replica that has been replaced.
	for _, n := range cluster.GetNodes() {
		if !n.GetAlive() {
			return registry.Errorf(registry.Unavailable, "cannot check for an interrupted registration of this ID "+
				"on node %d, which does not respond; start the node, or replace it and erase its data directory",
				n.GetNodeId())
		}
	}

	req := &multiraftv1.DescribeGroupRequest{GroupId: t.GetPartitions()[0].GetGroupId()}
	group, err := admin.DescribeGroup(ctx, req)
	if err != nil {
		return fmt.Errorf("describe the replicas of topic %s: %w", registry.Topic, err)
	}
	if !haveAllReached(group.GetReplicas(), offset) {
		return errReplicaLags
	}
	return nil
}

// haveAllReached also covers the members that are missing from responses.
func haveAllReached(responses []*multiraftv1.ReplicaStatus, offset int64) bool {
	var members []uint64
	highWatermarks := map[uint64]int64{}
	for _, r := range responses {
		members = slices.Concat(members, r.GetVoters(), r.GetLearners())
		highWatermarks[r.GetNodeId()] = r.GetHighWatermark()
	}

	isLagging := func(node uint64) bool { return highWatermarks[node] < offset }
	return len(members) > 0 && !slices.ContainsFunc(members, isLagging)
}

package mirror

import (
	"context"
	"errors"
	"fmt"

	"github.com/multiraftd/multiraftd/internal/topicsetting"
	"github.com/multiraftd/multiraftd/mirror/clusters"
	"github.com/multiraftd/multiraftd/mirror/internal/bounded"
	"github.com/multiraftd/multiraftd/mirror/source"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/diskspace"
)

const mebibyte = 1 << 20

// checkDiskSpace compares the size of the records that are not copied yet with the free space here.
func (c *checker) checkDiskSpace(ctx context.Context, topics []*source.Topic) {
	bytes, err := c.estimateUncopiedBytes(ctx, topics)
	if err != nil {
		fix := "compare the sizes by hand"
		if !errors.Is(err, source.ErrNotOffered) {
			fix = "at the source, allow the user to Describe the cluster, or " + fix
		}

		c.result.addNote("disk space", "not checked: "+err.Error(), fix)
		return
	}
	if bytes < mebibyte {
		return
	}

	free, err := readFreeBytes(ctx, c.Pair)
	if err != nil {
		c.result.addNote("disk space",
			fmt.Sprintf("each replica of the copy needs about %.0f MiB, but the free space here is unknown: %v",
				bytes/mebibyte, err),
			"compare the sizes by hand")
		return
	}
	c.result.merge(reviewDiskSpace(bytes, c.mirrors.GetDefaultReplicas(), free))
}

// reviewDiskSpace takes the size of one replica of all partitions, and the free bytes of each node.
func reviewDiskSpace(bytes float64, replicas uint32, free []float64) (f Findings) {
	var total, usable float64
	for _, nodeFree := range free {
		total += nodeFree
		usable += min(nodeFree, bytes) // a node holds at most one replica of each partition
	}

	message := fmt.Sprintf("the copy needs about %.0f MiB for each of %d replicas, and %d nodes have %.0f MiB free",
		bytes/mebibyte, replicas, len(free), total/mebibyte)
	if usable < bytes*float64(replicas) {
		fix := "add disk space or nodes, lower the retention at the source, or select fewer topics"
		if replicas < topicsetting.DefaultReplicationFactor {
			fix += fmt.Sprintf(". Up to %d nodes, each new node also adds a replica, so only further nodes help",
				topicsetting.DefaultReplicationFactor)
		}
		f.addProblem("disk space", message+", which is too little, or on too few nodes", fix)
	} else {
		f.addNote("disk space", message,
			"leave space for new records, and for any that the source keeps only in tiered storage")
	}
	return f
}

// estimateUncopiedBytes assumes that all offsets of a partition take the same space. It returns a
// float, so that no size in a response can cause an overflow.
func (c *checker) estimateUncopiedBytes(ctx context.Context, topics []*source.Topic) (bytes float64, err error) {
	sizes, err := c.Source.ReadPartitionSizes(ctx, source.PartitionsOf(topics...))
	if err != nil {
		return 0, err
	}

	for _, t := range topics {
		var ranges []uncopiedRange
		if c.isMirrored(t) {
			if ranges, err = c.findUncopied(ctx, t); err != nil {
				return 0, err
			}
		}

		for i, p := range source.PartitionsOf(t) {
			share := 1.0
			if ranges != nil {
				share = float64(ranges[i].end-ranges[i].from) / float64(max(1, ranges[i].end-ranges[i].logStart))
			}
			bytes += share * float64(sizes[p.TopicPartition])
		}
	}
	return bytes, nil
}

// readFreeBytes returns the disk space that records can still use, on each node that accepts new
// replicas.
func readFreeBytes(ctx context.Context, c *clusters.Pair) (free []float64, err error) {
	ctx, cancel := context.WithTimeout(ctx, bounded.RequestTimeout)
	defer cancel()

	cluster, err := c.Local.ClusterStatus(ctx)
	if err != nil {
		return nil, err
	}

	for _, node := range cluster.GetNodes() {
		if node.GetDraining() {
			continue
		}
		if !node.GetAlive() {
			return nil, fmt.Errorf("node %d does not respond", node.GetNodeId())
		}

		status, err := c.Local.NodeStatus(ctx, node.GetNodeId(), uint64(raftcore.MetadataGroup))
		if err != nil {
			return nil, err
		}
		if status.GetDiskBytes() == 0 {
			return nil, fmt.Errorf("node %d does not report the size of its disk", node.GetNodeId())
		}

		low := diskspace.ThresholdsFor(status.GetDiskBytes()).Low
		free = append(free, max(0, float64(status.GetDiskFreeBytes())-float64(low)))
	}
	return free, nil
}

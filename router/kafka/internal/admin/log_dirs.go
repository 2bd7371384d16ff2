package admin

import (
	"context"
	"path/filepath"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/kafka/internal/handler"
)

// logDirName returns the name of the node's only log directory: the path of its data directory,
// made absolute if possible. A node with an in-memory store has an empty name.
func logDirName(dataDir string) string {
	absolute, err := filepath.Abs(dataDir)
	if err != nil || dataDir == "" {
		return dataDir
	}

	return absolute
}

// AlterLogDirs serves AlterReplicaLogDirs. A node has one log directory, so a request succeeds only
// for a replica that is already in the requested directory, and never changes anything.
func (h *ClusterHandler) AlterLogDirs(ctx context.Context, req *kmsg.AlterReplicaLogDirsRequest) kmsg.Response {
	resp := kmsg.NewPtrAlterReplicaLogDirsResponse()
	denial := handler.CodeOf(h.authorizer.AuthorizeCluster(ctx, req))
	ownDir := logDirName(h.dataDir)

	for _, dir := range req.Dirs {
		for _, t := range dir.Topics {
			got := kmsg.AlterReplicaLogDirsResponseTopic{Topic: t.Topic}
			for _, n := range t.Partitions {
				p := kmsg.AlterReplicaLogDirsResponseTopicPartition{Partition: n}
				switch {
				case denial != 0:
					p.ErrorCode = denial
				case dir.Dir != ownDir:
					p.ErrorCode = kerr.LogDirNotFound.Code
				case !h.authorizer.CanDescribeTopic(ctx, t.Topic) || !h.hasReplica(t.Topic, n):
					// kafka-reassign-partitions retries this code until a new replica exists.
					p.ErrorCode = kerr.ReplicaNotAvailable.Code
				}
				got.Partitions = append(got.Partitions, p)
			}
			resp.Topics = append(resp.Topics, got)
		}
	}

	return resp
}

func (h *ClusterHandler) hasReplica(topic string, partition int32) bool {
	t, exists := h.broker.Table().Meta.TopicByName(topic)
	return exists && len(h.localPartitionSizes(t, []int32{partition})) > 0
}

// DescribeLogDirs reports the size of each partition that has a replica on this node. A node has
// one log directory. The directory of a draining node is cordoned: it receives no new replicas.
func (h *ClusterHandler) DescribeLogDirs(ctx context.Context, req *kmsg.DescribeLogDirsRequest) kmsg.Response {
	resp := kmsg.NewPtrDescribeLogDirsResponse()
	if err := h.authorizer.AuthorizeCluster(ctx, req); err != nil {
		resp.ErrorCode = handler.CodeOf(err)
		return resp
	}

	free, total := h.broker.DiskBytes()
	self, _ := h.broker.Table().Meta.Node(raftcore.NodeID(h.broker.Node())) // nil if this node was removed
	dir := kmsg.NewDescribeLogDirsResponseDir()
	dir.Dir = logDirName(h.dataDir)
	dir.TotalBytes = int64(total)
	dir.UsableBytes = int64(free)
	dir.IsCordoned = self.GetState() == metav1.NodeState_NODE_STATE_DRAINING

	requested := map[string][]int32{}
	for _, t := range req.Topics {
		requested[t.Topic] = append(requested[t.Topic], t.Partitions...)
	}

	// Omit partitions that do not exist or that the caller may not describe, because the response
	// has no per-partition error.
	for _, t := range h.authorizer.DescribableTopics(ctx) {
		numbers := requested[t.GetName()]
		if req.Topics == nil {
			numbers = allPartitionNumbers(len(t.GetPartitions()))
		}
		slices.Sort(numbers)
		if sizes := h.localPartitionSizes(t, slices.Compact(numbers)); len(sizes) > 0 {
			dir.Topics = append(dir.Topics, kmsg.DescribeLogDirsResponseDirTopic{Topic: t.GetName(), Partitions: sizes})
		}
	}

	resp.Dirs = []kmsg.DescribeLogDirsResponseDir{dir}
	return resp
}

// localPartitionSizes returns the sizes of the given partitions of t. It omits a partition that
// does not exist or has no replica on this node.
func (h *ClusterHandler) localPartitionSizes(
	t *metav1.Topic, numbers []int32,
) (sizes []kmsg.DescribeLogDirsResponseDirTopicPartition) {
	for _, n := range numbers {
		if n < 0 || int(n) >= len(t.GetPartitions()) {
			continue
		}
		if bytes, ok := h.broker.RecordBytes(t.GetPartitions()[n]); ok {
			sizes = append(sizes, kmsg.DescribeLogDirsResponseDirTopicPartition{Partition: n, Size: bytes})
		}
	}
	return sizes
}

func allPartitionNumbers(n int) []int32 {
	all := make([]int32, n)
	for i := range all {
		all[i] = int32(i)
	}
	return all
}

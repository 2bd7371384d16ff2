package kafka

import (
	"context"
	"path/filepath"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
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

// alterLogDirs serves AlterReplicaLogDirs. A node has one log directory, so a request succeeds only
// for a replica that is already in the requested directory, and never changes anything.
func (h *metadataHandler) alterLogDirs(ctx context.Context, req *kmsg.AlterReplicaLogDirsRequest) kmsg.Response {
	resp := kmsg.NewPtrAlterReplicaLogDirsResponse()
	denial := errorCode(h.authorizer.authorizeCluster(ctx, req))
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
				case !h.authorizer.canDescribeTopic(ctx, t.Topic) || !h.hasReplica(t.Topic, n):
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

func (h *metadataHandler) hasReplica(topic string, partition int32) bool {
	t, exists := h.broker.Table().Meta.TopicByName(topic)
	return exists && len(h.localPartitionSizes(t, []int32{partition})) > 0
}

package settings

import (
	"fmt"
	"math"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// MemoryPerBatchByte is the ratio of a node's memory to the largest batch that it accepts. A node holds
// about twelve such batches at worst: as requests, responses, Raft entries and decompressed copies.
const MemoryPerBatchByte = 32

// MemoryForBatch returns the lowest value of --memory that allows batches of the given size.
func MemoryForBatch(batchBytes int) string {
	const mebibyte = 1 << 20
	return fmt.Sprintf("%dMiB", (int64(batchBytes)*MemoryPerBatchByte+mebibyte-1)/mebibyte)
}

// LargestAllowedBatch returns the largest batch that the settings of a topic allow explicitly, or 0.
func LargestAllowedBatch(meta *metadata.State) (topic string, bytes int) {
	for t := range meta.TopicsByName() {
		allowed := EffectiveAppendRules(meta, t.GetConfig()).BatchBytesMax
		if allowed != math.MaxInt && allowed > bytes {
			topic, bytes = t.GetName(), allowed
		}
	}
	return topic, min(bytes, recordbatch.LargeBatchBytesMax)
}

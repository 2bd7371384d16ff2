package settings

import "fmt"

// MemoryPerBatchByte is the ratio of a node's memory to the largest batch that it accepts. A node holds
// about twelve such batches at worst: as requests, responses, Raft entries and decompressed copies.
const MemoryPerBatchByte = 32

// MemoryForBatch returns the lowest value of --memory that allows batches of the given size.
func MemoryForBatch(batchBytes int) string {
	const mebibyte = 1 << 20
	return fmt.Sprintf("%dMiB", (int64(batchBytes)*MemoryPerBatchByte+mebibyte-1)/mebibyte)
}

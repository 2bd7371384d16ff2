package handler

// repeatsPerRequestMax limits how often a request that reads consumer group state may name the
// same consumer group or partition. The response repeats the state each time, so a small
// request could otherwise cause a response of gigabytes.
const repeatsPerRequestMax = 8

// RepeatCounter counts how often a request has named each consumer group or partition.
type RepeatCounter[K comparable] map[K]int

// Add counts one mention of key, and returns ErrTooManyRepeats if it exceeds repeatsPerRequestMax.
func (c RepeatCounter[K]) Add(key K) error {
	c[key]++
	if c[key] > repeatsPerRequestMax {
		return ErrTooManyRepeats
	}
	return nil
}

// MergedPartitionKey identifies a partition in the result of MergeRepeatedPartitions.
type MergedPartitionKey struct {
	TopicIndex int
	Number     int32
}

// MergeRepeatedPartitions gives each topic and each partition of a request a single entry, as Kafka
// does for Produce, ListOffsets and DeleteRecords. It keeps the last entry of a repeated partition,
// and drops topics without partitions. The result overwrites the topics slice.
//
// The fields function returns a topic's name or ID, and a pointer to its partition list.
func MergeRepeatedPartitions[T, P any, K comparable](
	topics []T, fields func(*T) (K, *[]P), number func(P) int32,
) (merged []T, repeated map[MergedPartitionKey]bool) {
	merged = topics[:0]
	topicIndexes := map[K]int{}
	partitionIndexes := map[MergedPartitionKey]int{}
	for n := range topics {
		key, list := fields(&topics[n])
		partitions := *list
		if len(partitions) == 0 {
			continue
		}

		topicIndex, seen := topicIndexes[key]
		if !seen {
			topicIndex, *list = len(merged), partitions[:0]
			topicIndexes[key] = topicIndex
			merged = append(merged, topics[n])
		}

		_, kept := fields(&merged[topicIndex])
		for _, p := range partitions {
			at := MergedPartitionKey{topicIndex, number(p)}
			i, seen := partitionIndexes[at]
			if !seen {
				partitionIndexes[at], *kept = len(*kept), append(*kept, p)
				continue
			}
			if repeated == nil {
				repeated = map[MergedPartitionKey]bool{}
			}
			(*kept)[i], repeated[at] = p, true
		}
	}
	return merged, repeated
}

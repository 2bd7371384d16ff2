package metadata

import (
	"slices"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
)

// RequiredKafkaListeners returns how many Kafka listeners a node needs, so that all Kafka clients can
// reach the partitions that it leads. The first listener is required if any node has one. A further
// listener is required only if at least half of the nodes have it, because an extra listener on one
// node must not move all leaders there.
func RequiredKafkaListeners(nodes []*metav1.Node) int {
	var counts []int
	for _, n := range nodes {
		counts = append(counts, len(n.GetKafkaAddrs()))
	}

	slices.Sort(counts)
	if len(counts) == 0 || counts[len(counts)-1] == 0 {
		return 0
	}
	return max(1, counts[len(counts)/2])
}

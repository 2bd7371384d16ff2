package metadata

import (
	"testing"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
)

func TestRequiredKafkaListeners(t *testing.T) {
	for _, tc := range []struct {
		listeners []int // of each node
		want      int
	}{
		{nil, 0},
		{[]int{0, 0, 0}, 0},
		{[]int{0, 2, 0}, 1},
		{[]int{2, 1, 1}, 1},
		{[]int{2, 1}, 2},
		{[]int{2, 1, 2}, 2},
		{[]int{3, 2, 2, 0, 1}, 2},
	} {
		var nodes []*metav1.Node
		for _, n := range tc.listeners {
			nodes = append(nodes, &metav1.Node{KafkaAddrs: make([]string, n)})
		}
		if got := RequiredKafkaListeners(nodes); got != tc.want {
			t.Errorf("RequiredKafkaListeners(nodes with %v listeners) = %d, want %d", tc.listeners, got, tc.want)
		}
	}
}

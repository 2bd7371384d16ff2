package jsonschema

import "slices"

// hasEndlessReference reports whether a cycle consists only of references and combinations. No
// validator can evaluate such a schema, and a comparison would find it compatible with any other.
func hasEndlessReference(nodes []*node) bool {
	parentCounts := map[*node]int{}
	for _, n := range nodes {
		parentCounts[n] = 0
	}

	for i := 0; i < len(nodes); i++ {
		for _, child := range slices.Concat(nodes[i].all, nodes[i].branches) {
			if _, isListed := parentCounts[child]; !isListed {
				nodes = append(nodes, child)
			}
			parentCounts[child]++
		}
	}

	// A topological sort reaches every node unless there is a cycle.
	sorted := slices.DeleteFunc(nodes, func(n *node) bool { return parentCounts[n] > 0 })
	for i := 0; i < len(sorted); i++ {
		for _, child := range slices.Concat(sorted[i].all, sorted[i].branches) {
			parentCounts[child]--
			if parentCounts[child] == 0 {
				sorted = append(sorted, child)
			}
		}
	}
	return len(sorted) < len(parentCounts)
}

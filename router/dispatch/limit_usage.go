package dispatch

import "github.com/multiraftd/multiraftd/internal/capacity"

// LimitUsage returns the state of the limits of the cluster, of this node, and of the fullest coordinator
// that this node leads.
func (t *Table) LimitUsage() []capacity.Usage {
	all := t.Meta.Usage()
	for _, g := range t.Groups() {
		h, _ := t.Replica(g)
		if st := h.Status.Load(); st != nil && st.Failure == "" {
			all = append(all, st.Limits...)
		}
	}

	if n := t.capacity; n != nil {
		all = append(all,
			capacity.ProducerMemory.Measure(n.ProducerBytes.Load(), n.ProducerBytesMax(), t.rankTopicsByProducers))
	}
	return capacity.Fullest(all)
}

func (t *Table) rankTopicsByProducers(r *capacity.Ranking) {
	for _, g := range t.Groups() {
		h, _ := t.Replica(g)
		topic, _, isPartition := t.Meta.Partition(g)
		if st := h.Status.Load(); isPartition && st != nil {
			r.Add(topic.GetName(), st.ProducerBytes)
		}
	}
}

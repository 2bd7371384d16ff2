package metadata

import (
	"github.com/cespare/xxhash/v2"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

const (
	// CoordinatorsName is what the topic of the coordinators is called, as in Kafka. It is no topic for clients, who may have
	// one of that name.
	CoordinatorsName = "__consumer_offsets"
	// coordinatorReplicas is how many replicas a coordinator has, where there are as many nodes.
	coordinatorReplicas = 3
)

// Coordinators returns the groups that coordinate consumer groups, as the partitions of a topic without an id; nil = there are none
// yet.
func (s *State) Coordinators() *metav1.Topic { return s.coordinators }

// CoordinatorOf returns which partition of Coordinators coordinates a consumer group. It never changes, since what the group has
// committed is there.
func (s *State) CoordinatorOf(consumers string) (partition uint32, ok bool) {
	n := uint64(len(s.coordinators.GetPartitions()))
	if n == 0 {
		return 0, false
	}
	return uint32(xxhash.Sum64String(consumers) % n), true
}

// coordinatorCopies is how many replicas each coordinator should have now. Nobody asks for a number, and nobody should have to: a
// cluster that began as one node gets the others when it has more.
func (s *State) coordinatorCopies() (n int) {
	for _, node := range s.nodes {
		if node.GetState() != metav1.NodeState_NODE_STATE_DRAINING {
			n++
		}
	}
	return max(1, min(coordinatorReplicas, n))
}

// createCoordinators makes them, once.
func (m *topicCommands) createCoordinators(c *metav1.CreateCoordinators, by raftcore.Version, b *store.Batch) raftcore.Outcome {
	if !by.Has(raftcore.FeatureCoordinators) {
		return refused(invalid("groups", "cluster version %d does not support consumer group coordinators; upgrade all nodes, then run mrctl cluster finalize", by))
	}
	if m.state.coordinators != nil {
		return raftcore.Outcome{Verdict: raftcore.Duplicate, Value: m.state.coordinators}
	}
	if n := c.GetGroups(); n < 1 || n > PartitionsMax {
		return refused(invalid("groups", "the number of consumer group coordinators is %d, but must be 1 to %d", n, PartitionsMax))
	}
	if m.hosts.open() == 0 {
		return refused(&NotEnoughNodesError{0, 1})
	}
	t := &metav1.Topic{Name: CoordinatorsName, Replicas: uint32(min(m.state.coordinatorCopies(), m.hosts.open()))}
	m.extend(t, c.GetGroups(), c.GetAway())
	m.state = withCoordinators(m.state, t)
	m.state = withRun(m.state, runsOf(t)[0])
	set(b, m.key(coordinatorSpace, nil), t)
	return raftcore.Outcome{Value: t}
}

// extend gives t more partitions, with groups of their own, and returns them.
func (m *topicCommands) extend(t *metav1.Topic, partitions uint32, away []uint64) []*metav1.Partition {
	a := m.state.allocators
	more := m.hosts.place(a.Group, int(partitions), int(t.GetReplicas()), away)
	for _, p := range more {
		p.ReplicasWish = t.GetReplicasWish()
	}
	a.Group += raftcore.GroupID(partitions)
	m.state = withAllocators(m.state, a)
	t.Partitions = append(t.GetPartitions()[:len(t.GetPartitions()):len(t.GetPartitions())], more...)
	return more
}

func (m *loader) loadCoordinators(ids []uint64, value []byte) error {
	t := new(metav1.Topic)
	if err := decode(value, t); err != nil {
		return err
	}
	if n := len(t.GetPartitions()); len(ids) > 0 || t.GetTopicId() != 0 || n == 0 || n > PartitionsMax {
		return corrupt("the stored list of consumer group coordinators is invalid: %d coordinators, key suffix %d (must be empty), topic ID %d (must be 0)", n, ids, t.GetTopicId())
	}
	for _, p := range t.GetPartitions() {
		if err := checkReplicas(p); err != nil {
			return err
		}
	}
	m.state.coordinators = t
	return nil
}

package coordinator

import (
	"cmp"
	"fmt"
	"iter"
	"maps"
	"slices"

	"github.com/multiraftd/multiraftd/proto/consumerprotocol"
	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// A partition that is added to a topic which a consumer group already reads starts at offset 0. Without an
// offset, a consumer would by default start at the end, and skip what was produced before it saw the partition.
//
// A group reads a topic while it has an offset or a stored assignment in it. The offset 0 is not stored, but
// derived from the number of partitions that the topic had when the group began to read it. That is the topic's
// original count, unless the command that began the reading carries a later one in TopicStarts. Most groups
// therefore store nothing, and neither a failover nor stale metadata can come between two steps.

// topicStartBytes estimates the memory of one entry of storedGroup.topicStarts.
const topicStartBytes = 64

// positions returns a consumer group's committed offsets for the wanted partitions in the same order, or all of
// them sorted if wanted is nil. It includes the start of each added partition without a commit.
//
// A wanted partition that this node does not know counts as added, because the node's metadata may be stale.
func (c *Coordinator) positions(group string, wanted []Partition) (found []*coordinatorv1.Committed) {
	g := c.stateMachine.groups[group]
	committed := c.stateMachine.committedOffsets(group, wanted)
	if g == nil || wanted != nil && len(committed) == len(wanted) {
		return committed
	}

	topics, lastUseMillis := c.currentTopics(), g.generation.GetTimeMs()
	for _, o := range committed {
		lastUseMillis = max(lastUseMillis, o.GetTimeMs())
	}

	firstAdded := map[uint64]uint32{}
	var added []Partition
	for p := range g.readPartitions(topics) {
		if _, isKnown := firstAdded[p.TopicID]; isKnown {
			continue
		}
		if t, exists := topics.ByID(p.TopicID); exists {
			firstAdded[t.ID] = g.firstAddedPartition(t)
			for i := firstAdded[t.ID]; wanted == nil && int(i) < t.Partitions; i++ {
				added = append(added, Partition{t.ID, i})
			}
		}
	}

	if wanted == nil {
		if len(added) == 0 {
			return committed
		}
		wanted = slices.AppendSeq(added, maps.Keys(g.offsets))
		slices.SortFunc(wanted, comparePartitions)
		wanted = slices.Compact(wanted)
	}

	for _, p := range wanted {
		if o := g.offsets[p]; o != nil {
			found = append(found, o)
		} else if first, isRead := firstAdded[p.TopicID]; isRead && p.PartitionIndex >= first {
			found = append(found, &coordinatorv1.Committed{
				TopicId: p.TopicID, Partition: p.PartitionIndex, LeaderEpoch: -1, TimeMs: lastUseMillis,
			})
		}
	}
	return found
}

// firstAddedPartition returns the first partition of t that is newer than the group's reading of t.
func (g *storedGroup) firstAddedPartition(t Topic) uint32 {
	return max(g.topicStarts[t.ID], uint32(cmp.Or(t.OriginalPartitions, t.Partitions)))
}

// readPartitions yields the partitions in which g, which may be nil, has an offset or a stored assignment. They
// can repeat, and their order is random.
func (g *storedGroup) readPartitions(topics Topics) iter.Seq[Partition] {
	return func(yield func(Partition) bool) {
		if g == nil {
			return
		}

		for p := range g.offsets { // callers build sets, so order does not matter
			if !yield(p) {
				return
			}
		}
		lastAssignedPartitions(topics, g.generation, maps.Values(g.consumers))(yield)
	}
}

// lastAssignedPartitions yields each member's highest partition in each topic of its assignment.
func lastAssignedPartitions(
	topics Topics, generation *coordinatorv1.Generation, consumers iter.Seq[*coordinatorv1.Consumer],
) iter.Seq[Partition] {
	return func(yield func(Partition) bool) {
		for m := range consumers {
			for _, a := range m.GetTarget() {
				if len(a.GetPartitions()) > 0 && !yield(Partition{a.GetTopicId(), slices.Max(a.GetPartitions())}) {
					return
				}
			}
		}
		if generation.GetProtocolType() != consumerProtocolType {
			return
		}

		for _, m := range generation.GetMembers() {
			assignment, err := consumerprotocol.ParseAssignment(m.GetAssignment())
			if err != nil {
				continue // an assignment is opaque, so only the member's commits show what it reads
			}

			for _, a := range assignment {
				t, exists := topics.ByName(a.Topic)
				if exists && len(a.Partitions) > 0 && !yield(Partition{t.ID, slices.Max(a.Partitions)}) {
					return
				}
			}
		}
	}
}

func (g *storedGroup) readsTopic(topics Topics, id uint64) bool {
	for p := range g.readPartitions(topics) {
		if p.TopicID == id {
			return true
		}
	}
	return false
}

// findTopicStarts returns the TopicStarts that a command must carry, or nil.
func (c *Coordinator) findTopicStarts(command *coordinatorv1.Command) *coordinatorv1.TopicStarts {
	topics := c.currentTopics()
	commit := offsetsIn(command)
	generation := cmp.Or(command.GetGeneration(), command.GetConsumers().GetGeneration())
	group := cmp.Or(commit.GetGroup(), generation.GetGroup(), command.GetForget().GetGroup())
	g := c.stateMachine.groups[group]

	// An assignment shows how many partitions the consumers know, which can be fewer than exist.
	counts := map[uint64]uint32{}
	for p := range lastAssignedPartitions(topics, generation, slices.Values(command.GetConsumers().GetChanged())) {
		counts[p.TopicID] = max(counts[p.TopicID], p.PartitionIndex+1)
	}
	for _, o := range commit.GetOffsets() {
		if g == nil || g.offsets[partitionOf(o)] == nil {
			t, _ := topics.ByID(o.GetTopicId())
			counts[o.GetTopicId()] = uint32(t.Partitions)
		}
	}

	maps.DeleteFunc(counts, func(id uint64, _ uint32) bool {
		t, _ := topics.ByID(id)
		return t.OriginalPartitions == 0 || g.readsTopic(topics, id)
	})

	// An offset that an operator deletes must not return as 0.
	for _, o := range command.GetForget().GetOffsets() {
		t, _ := topics.ByID(o.GetTopicId())
		if t.OriginalPartitions > 0 && g != nil && o.GetPartition() >= g.firstAddedPartition(t) {
			counts[t.ID] = max(counts[t.ID], min(o.GetPartition()+1, uint32(t.Partitions)))
		}
	}
	if len(counts) == 0 {
		return nil
	}

	// The entry of a deleted topic stays while the group has offsets in it, for an undelete.
	if g != nil {
		for id := range g.topicStarts { // fills a map, so order does not matter
			if _, exists := topics.ByID(id); !exists && !g.readsTopic(topics, id) {
				counts[id] = 0
			}
		}
	}
	return &coordinatorv1.TopicStarts{Group: group, Partitions: counts}
}

// applyTopicStarts follows the command that has carried s.
func (m *StateMachine) applyTopicStarts(s *coordinatorv1.TopicStarts, b *store.Batch) {
	id := s.GetGroup()
	if m.groups[id] == nil && len(m.pendingOffsets.byGroup[id]) == 0 {
		return
	}

	starts := map[uint64]uint32{}
	maps.Copy(starts, m.getOrCreateGroup(id).topicStarts)
	maps.Copy(starts, s.GetPartitions())
	maps.DeleteFunc(starts, func(_ uint64, count uint32) bool { return count == 0 })

	m.setTopicStartsInMemory(id, starts)
	if len(starts) == 0 {
		b.Delete(m.topicStartsKey(id))
		return
	}
	putProtoMessage(b, m.topicStartsKey(id), &coordinatorv1.TopicStarts{Group: id, Partitions: starts})
}

func (m *StateMachine) setTopicStartsInMemory(id string, starts map[uint64]uint32) {
	g := m.getOrCreateGroup(id)
	m.addMemory(g, topicStartBytes*int64(len(starts)-len(g.topicStarts)))
	g.topicStarts = starts
}

func (m *StateMachine) loadTopicStarts(key, value []byte) error {
	s := new(coordinatorv1.TopicStarts)
	if err := decodeStoredMessage(value, s); err != nil {
		return err
	}
	if s.GetGroup() != string(key) || !isValidGroupID(s.GetGroup()) {
		return fmt.Errorf("%w: the partition counts of consumer group %q are stored under the wrong key",
			ErrCorrupt, s.GetGroup())
	}

	m.setTopicStartsInMemory(s.GetGroup(), s.GetPartitions())
	return nil
}

func (m *StateMachine) topicStartsKey(id string) []byte {
	return append(append(slices.Clone(m.keyPrefix), topicStartsKeySpace), id...)
}

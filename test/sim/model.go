package main

import (
	"bytes"
	"errors"
	"fmt"
	"slices"

	"github.com/cespare/xxhash/v2"
	"google.golang.org/protobuf/proto"

	"github.com/multiraftd/multiraftd/actors"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/coordinator"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// model is a group's state machine as it has to be: it applies each entry once, as soon as any replica has, and is never
// stopped, opened anew, or sent anywhere. Whatever a replica has stored at an index is held against it, whether the
// replica has applied the entries, read them back after a crash, or got a snapshot.
type model struct {
	machine actors.Machine
	applied raftcore.Index
	stored  map[string]uint64 // the hash of each key with its value
	sum     uint64            // of those hashes
	sums    []uint64          // by applied index
	entries []uint64          // the hash of each, by index
	// next is the first proposal of each incarnation of a replica that is not in the log.
	next  map[raftcore.Origin]uint64
	again string // a proposal that has come twice
	// version is the latest of any entry: the rules by which the machine goes.
	version raftcore.Version
}

// newModel returns the model of a group at its birth. Its state machine begins with what begin stores, if that is not nil.
func newModel(g raftcore.GroupID, begin func(*store.Batch, []byte), l partition.Limits) (m *model, err error) {
	m = &model{applied: birthIndex, next: map[raftcore.Origin]uint64{}, stored: map[string]uint64{}, sums: make([]uint64, birthIndex+1), entries: make([]uint64, birthIndex+1)}
	kv, b := store.NewMem(), new(store.Batch)
	if begin != nil {
		begin(b, nil)
	}
	for _, op := range b.Ops() {
		m.keep(op)
	}
	m.sums[birthIndex] = m.sum
	if err := kv.Commit(b, true); err != nil {
		return nil, err
	}
	v, err := kv.View()
	if err != nil {
		return nil, err
	}
	coordinates, err := coordinator.Is(v, nil)
	switch {
	case err != nil:
	case g == raftcore.MetadataGroup:
		m.machine, err = metadata.Open(v, nil)
	case coordinates:
		m.machine, err = coordinator.Open(v, nil)
	default:
		m.machine, err = partition.Open(v, nil, l)
	}
	return m, errors.Join(err, v.Close())
}

// birthIndex is what every group begins with, as if it had been applied.
const birthIndex = 1

// apply gives the machine one more entry, whatever it is: a membership change, or what opens a term, is none of its own.
func (m *model) apply(at raftcore.Position, data []byte) {
	if e, err := raftcore.DecodeEntry(data); err == nil {
		if e.FirstSeq < m.next[e.Origin] {
			m.again = fmt.Sprintf("entry %d has proposal %d of %+v", at.Index, e.FirstSeq, e.Origin)
		}
		m.next[e.Origin] = e.FirstSeq + uint64(len(e.Payloads))
		m.version = max(m.version, e.Version)
		e.Version = m.version
		b := new(store.Batch)
		m.machine.Apply(at, &e, b)
		for _, op := range b.Ops() {
			m.keep(op)
		}
	}
	m.applied, m.sums, m.entries = at.Index, append(m.sums, m.sum), append(m.entries, entryHash(at, data))
}

func (m *model) keep(op store.Op) {
	switch op.Kind {
	case store.Set:
		m.drop(string(op.Key))
		h := pairHash(op.Key, append(bytes.Clone(op.Head), op.Value...))
		m.stored[string(op.Key)], m.sum = h, m.sum+h
	case store.Delete:
		m.drop(string(op.Key))
	case store.DeleteRange:
		for key := range m.stored { // each by itself: the order does not matter
			if key >= string(op.Key) && key < string(op.Value) {
				m.drop(key)
			}
		}
	}
}

func (m *model) drop(key string) {
	m.sum -= m.stored[key]
	delete(m.stored, key)
}

// compare returns the sum of what is stored, and a key that differs if the model is at the same index.
func (m *model) compare(v store.View, prefix []byte, applied raftcore.Index) (sum uint64, differs string, err error) {
	found := 0
	err = v.Scan(prefix, append(bytes.Clone(prefix), bytes.Repeat([]byte{0xff}, 32)...), false, func(key, value []byte) bool {
		h := pairHash(key[len(prefix):], value)
		sum += h
		if m != nil && m.applied == applied && m.stored[string(key[len(prefix):])] != h {
			differs = fmt.Sprintf(": key %x", key[len(prefix):])
		}
		found++
		return true
	})
	if m != nil && m.applied == applied && differs == "" && found != len(m.stored) {
		differs = fmt.Sprintf(": %d keys of %d", found, len(m.stored))
	}
	return sum, differs, err
}

func entryHash(at raftcore.Position, data []byte) uint64 {
	return xxhash.Sum64(data) ^ at.Term*fnvPrime
}

func pairHash(key, value []byte) uint64 { return xxhash.Sum64(key)*fnvPrime ^ xxhash.Sum64(value) }

// modelChecker compares the state that replicas have stored with a model of each group.
type modelChecker struct {
	w      *world
	models map[raftcore.GroupID]*model
}

// beginning is what a group is to begin with, by what clients have asked for. A node that has just started may not know yet what its
// replicas are, though others do.
func (mc *modelChecker) beginning(g raftcore.GroupID) (begin func(*store.Batch, []byte), known bool) {
	if g == raftcore.MetadataGroup {
		return nil, true
	}
	for _, n := range mc.w.nodes {
		if n.core == nil {
			continue
		}
		meta := n.core.Table().Meta
		t, number, ok := meta.Partition(g)
		switch first := mc.w.topics.firstOffset(t.GetRequestId(), number); {
		case !ok:
			continue
		case t == meta.Coordinators():
			return coordinator.PutBirth, true
		case first > 0:
			return func(b *store.Batch, prefix []byte) { partition.PutBirth(b, prefix, first) }, true
		}
		return nil, true
	}
	return nil, false
}

// follow lets the model of a group apply what a replica has, if that is more. Its entries are still in its store: what
// takes them away is written after what was made of them.
func (mc *modelChecker) follow(n *node, s *actors.Status) {
	w := mc.w
	m := mc.models[s.Group]
	if m == nil {
		begin, known := mc.beginning(s.Group)
		if !known {
			return
		}
		var err error
		if m, err = newModel(s.Group, begin, w.passing.limits); err != nil {
			w.violate("an empty state machine does not open", "group %d: %v", s.Group, err)
			return
		}
		mc.models[s.Group] = m
	}
	if s.Applied <= m.applied {
		return
	}
	v, err := n.mem.View()
	if err != nil {
		return // the node has lost power: others will apply the same
	}
	defer v.Close()
	generation, err := store.CurrentGeneration(v, s.Group)
	for err == nil && m.applied < s.Applied {
		var at raftcore.Position
		var data []byte
		if at, data, err = store.EntryData(v, s.Group, generation, m.applied+1); err == nil {
			m.apply(at, data)
			w.access.learn(s.Group, data)
		}
	}
	if m.again != "" {
		w.violate("a proposal comes twice", "group %d: %s", s.Group, m.again)
	}
	if err != nil {
		w.violate("an entry is applied that is not stored", "node %d, group %d has applied %d: %v", n.id, s.Group, s.Applied, err)
	}
}

// watchStored holds what a node has stored of a group against the model, at the index that the store says.
func (mc *modelChecker) watchStored(n *node, g raftcore.GroupID) {
	v, err := n.mem.View()
	if err != nil {
		return // it has lost power
	}
	defer v.Close()
	generation, err := store.CurrentGeneration(v, g)
	if errors.Is(err, store.ErrTombstone) || errors.Is(err, store.ErrNoGroup) {
		return // deleted, or not born: others ask whether it should be there
	}
	state, err2 := store.LoadState(v, g, generation)
	sum, differs, err3 := mc.models[g].compare(v, store.MachinePrefix(g, generation), state.Applied)
	if err = errors.Join(err, err2, err3); err != nil {
		mc.w.violate("the store can't be read", "node %d, group %d: %v", n.id, g, err)
		return
	}
	if m := mc.models[g]; m != nil && state.Applied <= m.applied && sum != m.sums[state.Applied] {
		mc.w.violate("state machines differ", "node %d, group %d has stored something else at index %d than what the log makes of it%s", n.id, g, state.Applied, differs)
	}
	mc.watchEntries(n, v, g, generation, state)
}

// watchEntries wants all of the log that a replica says it has: each copy counts, also one that nobody reads from.
func (mc *modelChecker) watchEntries(n *node, v store.View, g raftcore.GroupID, generation uint64, state store.State) {
	m := mc.models[g]
	if m == nil {
		return
	}
	for i := state.Truncated.Index + 1; i <= min(state.Applied, m.applied); i++ {
		at, data, err := store.EntryData(v, g, generation, i)
		if err != nil || entryHash(at, data) != m.entries[i] {
			mc.w.violate("a copy lacks an entry", "node %d, group %d: entry %d of %d-%d is not what was applied (%v)", n.id, g, i, state.Truncated.Index+1, state.Applied, err)
			return
		}
	}
	if records, ok := m.machine.(actors.Records); ok && state.Applied == m.applied && state.Truncated.Index > max(records.Discarded(), birthIndex) {
		mc.w.violate("a copy lacks records", "node %d, group %d: its log is truncated to %d, which records stand in from %d on", n.id, g, state.Truncated.Index, records.Discarded()+1)
	}
}

// watchMembers is watchStored for all members of a group.
func (mc *modelChecker) watchMembers(g raftcore.GroupID) {
	l := mc.w.leaderOf(g)
	if mc.w.broken != nil || l == nil {
		return
	}
	for _, id := range l.status(g).Voters {
		mc.watchStored(mc.w.node(id), g)
	}
}

// watchMemory compares the metadata that a node shows with what the log makes of them, when they are of one moment.
func (n *node) watchMemory() {
	s, m := n.status(raftcore.MetadataGroup), n.w.machines.models[raftcore.MetadataGroup]
	if !n.up || n.paused || s == nil || s.Applied != m.applied {
		return
	}
	log, ok := m.machine.(*metadata.Machine)
	if !ok || n.w.broken != nil {
		return
	}
	if what := differInMetadata(n.core.Table().Meta, log.State()); what != "" {
		n.w.violate("a node shows other metadata than it has applied", "node %d has %s", n.id, what)
	}
}

// differInMetadata names what is not the same in two states.
func differInMetadata(a, b *metadata.State) string {
	switch {
	case a.Allocators() != b.Allocators():
		return fmt.Sprintf("next ids %+v, not %+v", a.Allocators(), b.Allocators())
	case !slices.EqualFunc(a.Topics(), b.Topics(), func(a, b *metav1.Topic) bool { return proto.Equal(a, b) }):
		return fmt.Sprintf("other topics: %d and %d", len(a.Topics()), len(b.Topics()))
	case !slices.Equal(topicNames(a), topicNames(b)):
		return "topics under other names"
	case !slices.EqualFunc(a.Nodes(), b.Nodes(), func(a, b *metav1.Node) bool { return proto.Equal(a, b) }):
		return fmt.Sprintf("other nodes: %v and %v", a.Nodes(), b.Nodes())
	}
	for _, n := range b.Nodes() {
		if id := raftcore.NodeID(n.GetNodeId()); !slices.Equal(a.Removals(id), b.Removals(id)) {
			return fmt.Sprintf("other replicas to delete on node %d: %v, not %v", id, a.Removals(id), b.Removals(id))
		}
	}
	return ""
}

func topicNames(s *metadata.State) (names []string) {
	for _, t := range s.TopicsByName() {
		names = append(names, t.GetName())
	}
	return names
}

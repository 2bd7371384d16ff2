package metadata

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"pgregory.net/rapid"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// dumpState serializes a state, including the bytes of its messages, for comparison.
func dumpState(s *State) string {
	var b strings.Builder
	fmt.Fprintf(&b, "%+v, version %d\n", s.idAllocators, s.clusterVersion)
	add := func(msg proto.Message) {
		data, err := proto.MarshalOptions{Deterministic: true}.Marshal(msg)
		if err != nil {
			panic(err)
		}
		fmt.Fprintf(&b, "%x\n", data)
	}

	for _, n := range s.Nodes() {
		add(n)
	}

	for t := range s.Topics() {
		add(t)
	}

	for t := range s.TopicsByName() {
		fmt.Fprintln(&b, t.GetName())
	}

	for _, n := range s.removedNodes {
		add(n)
	}

	for _, d := range s.Deleted() {
		add(d)
	}

	add(s.clusterSettings)
	for _, block := range s.AutoCreateBlocks().Listed {
		add(block)
	}

	fmt.Fprintln(&b, s.AutoCreateBlocks().Overflowed)
	add(s.Coordinators())
	add(s.Access().settings)
	for _, u := range s.Access().Users() {
		add(u)
	}

	fmt.Fprintln(&b, s.Access().Rules().List())
	fmt.Fprintln(&b, slices.Collect(s.raftGroupIDRanges.Values()))
	t, ok := s.Target(raftcore.MetadataGroup)
	fmt.Fprintln(&b, t, ok, s.movedRaftGroups, s.partitionCount)
	for _, n := range slices.Sorted(maps.Keys(s.pendingReplicaRemovals)) {
		fmt.Fprintln(&b, n, s.pendingReplicaRemovals[n])
	}
	return b.String()
}

func TestStateIsImmutableAndConsistent(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		w := newFixture(t)
		w.entryClusterVersion = raftcore.LatestSupportedVersion
		var states []*State
		var dumps []string

		for range rapid.IntRange(1, 20).Draw(t, "entries") {
			states = append(states, w.machine.State())
			dumps = append(dumps, dumpState(w.machine.State()))
			w.applyCommands(drawCommands(t)...)
		}

		for i, s := range states {
			if got := dumpState(s); got != dumps[i] {
				t.Fatalf("State %d after later commands:\n%s\nwant it unchanged:\n%s", i, got, dumps[i])
			}
			checkStateLookups(t, s)
		}
	})
}

func checkStateLookups(t testingT, s *State) {
	for topic := range s.Topics() {
		if got, ok := s.Topic(topic.GetTopicId()); !ok || got != topic {
			t.Fatalf("Topic(%d) = %v, %v, want %v", topic.GetTopicId(), got, ok, topic)
		}
		if got, ok := s.TopicByName(topic.GetName()); !ok || got != topic {
			t.Fatalf("TopicByName(%q) = %v, %v, want %v", topic.GetName(), got, ok, topic)
		}
	}

	groups := 0
	last := raftcore.MetadataGroup
	s.Groups(func(g Group) bool {
		got, ok := s.Group(g.ID)
		if !ok || g.ID <= last || got.Topic != g.Topic || got.Partition != g.Partition ||
			!slices.Equal(got.Replicas, g.Replicas) {
			t.Fatalf("Group(%d) = %+v, want %+v with an ID above %d", g.ID, got, g, last)
		}
		checkGroupPlacement(t, s, g)
		groups, last = groups+1, g.ID
		return true
	})

	next := s.Allocators().Group
	if groups != s.partitionCount+len(s.Coordinators().GetPartitions()) || last >= next ||
		len(slices.Collect(s.TopicsByName())) != s.TopicCount() {
		t.Fatalf("Groups() listed %d groups up to ID %d, want one per partition, IDs below allocators %+v, "+
			"and %d topics in every topic list", groups, last, s.Allocators(), s.TopicCount())
	}

	for _, unknown := range []raftcore.GroupID{0, raftcore.MetadataGroup, next, next + 1<<40} {
		if _, ok := s.Group(unknown); ok {
			t.Fatalf("Group(%d) = true for an ID without a partition, want false", unknown)
		}
	}

	for _, n := range s.Nodes() {
		if got, ok := s.Node(raftcore.NodeID(n.GetNodeId())); !ok || got != n {
			t.Fatalf("Node(%d) = %v, %v, want %v", n.GetNodeId(), got, ok, n)
		}
	}
}

// checkGroupPlacement checks the invariants of a Raft group's replica placement:
//
//   - Each node has at most one of the replicas, and none of them is scheduled for removal.
//   - The metadata confirms each replica's node (State.Vouches), unless the node was removed.
//   - The replicas that nodes must create (State.Births) are exactly those that a move has added
//     and still needs.
func checkGroupPlacement(t testingT, s *State, g Group) {
	nodes := map[raftcore.NodeID]bool{}
	ids := map[raftcore.ReplicaID]bool{}
	for _, m := range g.Placed() {
		if nodes[m.Node] || ids[m.ID] {
			t.Fatalf("group %d: Placed() = %v, want distinct nodes and replica IDs", g.ID, g.Placed())
		}

		nodes[m.Node] = true
		ids[m.ID] = true
		for _, r := range s.Removals(m.Node) {
			if r.Group == g.ID && r.Replica == m.ID {
				t.Fatalf("group %d: replica %d is in both Placed() and Removals(), want at most one", g.ID, m.ID)
			}
		}

		_, removed := s.Removed(m.Node)
		if s.Vouches(g.ID, m.ID, m.Node) == removed || s.Vouches(g.ID, m.ID, m.Node+100) {
			t.Fatalf("Vouches(group %d, replica %d) = %v on its node %d and %v on another, want %v and false",
				g.ID, m.ID, s.Vouches(g.ID, m.ID, m.Node), m.Node, s.Vouches(g.ID, m.ID, m.Node+100), !removed)
		}

		born := false
		s.Births(m.Node, func(id raftcore.GroupID, r raftcore.ReplicaID) { born = born || id == g.ID && r == m.ID })
		if want := !slices.Contains(g.Replicas, m) && !slices.Contains(g.Leaving, m); born != want {
			t.Fatalf("group %d: replica %d is listed for creation by Births(node %d) = %v, want %v",
				g.ID, m.ID, m.Node, born, want)
		}
	}

	if open, ok := s.Target(g.ID); ok != g.Moving || ok && !slices.Equal(open.Voters, g.Open.Voters) {
		t.Fatalf("Target(%d) = %v, %v, want %v, %v", g.ID, open, ok, g.Open, g.Moving)
	}
}

func TestEmptyStateLookupsFail(t *testing.T) {
	s := EmptyState()
	if _, ok := s.Node(1); ok {
		t.Error("EmptyState().Node(1) = true, want false")
	}
	if _, ok := s.Topic(1); ok {
		t.Error("EmptyState().Topic(1) = true, want false")
	}
	if _, ok := s.TopicByName("a"); ok {
		t.Error("EmptyState().TopicByName(a) = true, want false")
	}
	if _, ok := s.Group(2); ok {
		t.Error("EmptyState().Group(2) = true, want false")
	}
	if s.Allocators() != (Allocators{1, 2, 1, 1, 0}) {
		t.Errorf("EmptyState().Allocators() = %+v, want {1 2 1 1 0}", s.Allocators())
	}
}

func TestGroupMapsReplicasToNodes(t *testing.T) {
	g := RaftGroupOfPartition(&metav1.Partition{
		GroupId:  9,
		Replicas: []*metav1.Replica{{ReplicaId: 1, NodeId: 5}, {ReplicaId: 2, NodeId: 4}},
	})
	if n, ok := g.Node(2); !ok || n != 4 {
		t.Errorf("Node(replica 2) = %d, %v, want 4, true", n, ok)
	}
	if _, ok := g.Node(4); ok {
		t.Error("Node(unknown replica 4) = true, want false")
	}
	if m := g.Members(); len(m) != 2 || m[1] != 5 || m[2] != 4 {
		t.Errorf("Members() = %v, want map[1:5 2:4]", m)
	}
}

package leadership

import (
	"cmp"
	"slices"

	"github.com/multiraftd/multiraftd/raftcore"
)

// Condition describes how fit a node is to lead.
type Condition uint8

// The conditions.
const (
	Fit Condition = iota
	// Unready means that the node keeps its leaders but gets no more. For example, it has only just
	// recovered, or its disk is full.
	Unready
	// NoKafkaListener and Demoted mean that the node's leaders move to fit nodes.
	NoKafkaListener
	Demoted
	// UnconfirmedACLs means that the node refuses clients, so any other node is a better leader.
	UnconfirmedACLs
)

var reasonToLeave = [...]Reason{
	NoKafkaListener: ReasonNoKafkaListener, Demoted: ReasonDemoted, UnconfirmedACLs: ReasonUnconfirmedACLs,
}

// Node describes a node to the planner.
type Node struct {
	ID        raftcore.NodeID
	Rack      string
	Condition Condition
}

// Nodes is sorted by ID. A node that it omits is Unready.
type Nodes []Node

// index returns len(nodes) for an unknown node.
func (nodes Nodes) index(id raftcore.NodeID) int {
	low, high := 0, len(nodes)
	for low < high {
		if middle := (low + high) / 2; nodes[middle].ID < id {
			low = middle + 1
		} else {
			high = middle
		}
	}

	if low < len(nodes) && nodes[low].ID == id {
		return low
	}
	return len(nodes)
}

func (nodes Nodes) find(id raftcore.NodeID) Node {
	if i := nodes.index(id); i < len(nodes) {
		return nodes[i]
	}
	return Node{ID: id, Condition: Unready}
}

// Activity orders Raft groups by how much a transfer disturbs their clients.
type Activity uint8

// The activities.
const (
	Idle Activity = iota
	Busy
	// HasLockedJobs means that a transfer may deliver the jobs of a queue twice.
	HasLockedJobs
)

// Group describes a Raft group that has a leader.
type Group struct {
	ID     raftcore.GroupID
	Leader raftcore.NodeID
	// Successors lists the other nodes whose replicas could take over now.
	Successors []raftcore.NodeID
	// FirstReplica is the node that Kafka calls the preferred leader.
	FirstReplica raftcore.NodeID
	IsPinned     bool
	Activity     Activity
	// BytesPerSecond is the lasting traffic of the leader's clients, without bursts.
	BytesPerSecond uint64

	weight float64 // the traffic with which Plan counts the Raft group
}

// rank is better if it is lower. An earlier field takes precedence.
type rank struct{ condition, pin, rack int }

func (r rank) compare(o rank) int {
	return cmp.Or(r.condition-o.condition, r.pin-o.pin, r.rack-o.rack)
}

func (g *Group) rankOf(n Node, p Preference) rank {
	r := rank{rack: p.Rank(n.Rack)}
	if g.IsPinned && n.ID != g.FirstReplica {
		r.pin = 1
	}

	switch {
	case n.Condition == UnconfirmedACLs:
		r.condition = 2
	case n.Condition != Fit && (n.Condition != Unready || n.ID != g.Leader):
		r.condition = 1
	}
	return r
}

// BestLeaders returns the best successors of g, unless its leader is better than all of them. If they
// are better than the leader, it also returns the reason. Otherwise the reason is ReasonUnknown, and
// only balancing justifies a transfer. It reorders g.Successors, and returns a part of that slice.
func (nodes Nodes) BestLeaders(g *Group, p Preference) (best []raftcore.NodeID, why Reason) {
	leader := nodes.find(g.Leader)
	leaderRank := g.rankOf(leader, p)

	bestRank, count := leaderRank, 0
	for i, id := range g.Successors {
		n := nodes.find(id)
		if n.Condition != Fit && (leader.Condition != UnconfirmedACLs || n.Condition == UnconfirmedACLs) {
			continue
		}

		r := g.rankOf(n, p)
		order := r.compare(bestRank)
		if order < 0 {
			bestRank, count = r, 0
		}
		if order <= 0 {
			g.Successors[count], g.Successors[i] = id, g.Successors[count]
			count++
		}
	}

	switch {
	case bestRank.condition < leaderRank.condition:
		why = reasonToLeave[leader.Condition]
	case bestRank.pin < leaderRank.pin:
		why = ReasonPinned
	case bestRank.rack < leaderRank.rack:
		why = ReasonPreference
	}
	return slices.Clip(g.Successors[:count]), why
}

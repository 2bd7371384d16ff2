package actors

import (
	"log/slog"
	"sync/atomic"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/rebalance"
)

// This file defines the configuration of the cluster controller, and the problems that it reports
// (findings). The controller itself is in actors/controller. The types are defined here because
// the public APIs of the node and router packages expose them.

// PlanLimits limits the actions that the cluster controller takes in one planning round. Remaining
// work waits for later rounds. A zero field selects the default.
type PlanLimits struct {
	TargetsOpen int // concurrent replica moves in the cluster; default 2 per live node, and at least 8
	Commands    int // metadata commands per round; default 32
	// Confirmations limits the metadata commands per round that confirm the deletion of a replica.
	// These commands do not count toward the Commands limit. The default is 256.
	Confirmations int
	Transfers     int // leadership transfers per round; default 32
	Balance       int // leadership transfers per round for load balancing; default 4
}

// ControllerConfig configures the cluster controller.
type ControllerConfig struct {
	// ReplaceAfterTicks is how long the controller waits before it replaces a failed replica, or
	// the replicas on an unreachable node. A shorter wait restores the replication factor sooner,
	// but may copy data needlessly if the node returns. 0 disables replacement.
	ReplaceAfterTicks int
	// RebalanceAfterTicks is how long the set of running nodes must be unchanged before automatic
	// replica moves start. The default is five times MinuteTicks.
	RebalanceAfterTicks int
	// InKubernetes makes health findings give advice for pods.
	InKubernetes bool
	// Cluster is the cluster ID.
	Cluster string
	// MinuteTicks is the number of ticks per minute. The default is 600. The controller moves a
	// Raft group's leader for load balancing at most once per minute.
	MinuteTicks int
	// Coordinators is the number of Raft groups to create as consumer group coordinators. It has no
	// effect once they exist. The default is 16, and a negative value creates none.
	Coordinators int
	Plan         PlanLimits

	// LedPerReportMax limits the size of a node's status report to the controller. The report lists
	// the Raft groups that the node leads, up to this number. Later reports list the rest. The
	// default is 1000.
	LedPerReportMax int

	Node          raftcore.NodeID
	ElectionTicks int
	Findings      *PublishedFindings // where the controller publishes the problems it cannot fix
	Counters      *Counters
	Logger        *slog.Logger
	// SlowRoundTripMillis is the round-trip time from which a link counts as slow. If it is 0, the
	// controller demotes no node.
	SlowRoundTripMillis uint32
}

// Finding is a problem that the Controller cannot fix. Node is the node whose replicas are
// affected, or 0.
type Finding struct {
	Kind           string           // one of package healthkind
	Node           raftcore.NodeID  // the node that the finding is about, or 0
	Group          raftcore.GroupID // the Raft group that the finding is about, or 0
	What, Why, Try string           // the problem, its cause and a suggested fix
	FullNode       raftcore.NodeID  // the node whose disk lacks space, or 0
	IsNote         bool             // the finding does not make the cluster unhealthy
}

// PublishedFindings holds the reports that the cluster controller publishes: the problems that it cannot
// fix (findings), and the status of replica rebalancing.
type PublishedFindings struct {
	latestFindings atomic.Pointer[[]Finding]
	// Rebalancing is nil unless this node's controller is active and has made a plan.
	Rebalancing atomic.Pointer[rebalance.Status]
	// NodesLowOnSpace lists the nodes that new partitions should avoid, with the fullest first.
	NodesLowOnSpace atomic.Pointer[[]raftcore.NodeID]
}

// Load returns the latest problems that the controller cannot fix. The list is empty unless this
// node leads the metadata Raft group.
func (b *PublishedFindings) Load() []Finding {
	if f := b.latestFindings.Load(); f != nil {
		return *f
	}
	return nil
}

// Store replaces the findings. Only the Controller calls it.
func (b *PublishedFindings) Store(f []Finding) { b.latestFindings.Store(&f) }

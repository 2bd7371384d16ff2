package actors

import (
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/multiraftd/multiraftd/raftcore"
)

// This file holds the configuration and the findings of the Controller, which internal/controller
// implements. They are defined here because the public APIs of node and router expose them.

// PlanLimits bound what a Controller does at once. The next plan takes up what one leaves over. Zero = the default.
type PlanLimits struct {
	TargetsOpen   int // that it opens itself; each fills replicas by a snapshot; 0 = 8
	Commands      int // 0 = 32
	Confirmations int // of deleted replicas, on top; 0 = 256
	Transfers     int // 0 = 32
	Balance       int // leaders moved for balance alone; 0 = 4
}

// ControllerConfig says how a cluster is kept.
type ControllerConfig struct {
	// ReplaceAfterTicks is how long a node must be silent, or a replica failed, before its replicas are placed
	// elsewhere. Shorter restores the number of replicas sooner, and copies data for nodes that would have
	// come back. 0 = never.
	ReplaceAfterTicks int
	// RaiseAfter is for how long all nodes must have been running builds that know a version before the cluster may use it
	// without being asked to; until then an upgrade can be taken back. 0 = for ever.
	RaiseAfter time.Duration
	// Cluster is the cluster's id.
	Cluster string
	// MinuteTicks is the least time between two moves of one group's leadership for balance. 0 = 600.
	MinuteTicks int
	// Coordinators is how many groups coordinate the consumer groups of a cluster, from when they are made on. 0 = 16, negative = none
	// are made.
	Coordinators int
	Plan         PlanLimits

	// LedPerReportMax is how many groups are in one report: who leads more tells of them in turn. 0 = 1000.
	LedPerReportMax int

	Node          raftcore.NodeID
	ElectionTicks int
	Board         *FindingBoard
	Counters      *Counters
	Logger        *slog.Logger
}

// Finding is something that the Controller wants done and cannot do. Node is whose replicas it is about, if it is
// about a node.
type Finding struct {
	Node           raftcore.NodeID
	What, Why, Try string
}

// FindingBoard is where the Controller publishes its findings.
type FindingBoard struct{ p atomic.Pointer[[]Finding] }

// Load returns the latest findings; none on a node that does not lead the metadata group.
func (b *FindingBoard) Load() []Finding {
	if f := b.p.Load(); f != nil {
		return *f
	}
	return nil
}

// Store replaces the findings. Only the Controller calls it.
func (b *FindingBoard) Store(f []Finding) { b.p.Store(&f) }

package controller

import (
	"time"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// planUpgrade finalizes an upgrade once all nodes have run builds that support it for RaiseAfter.
// This node's store is raised first, which locks out older builds. Only then is the version
// recorded in the metadata.
func (p *plan) planUpgrade() {
	if own := p.c.clusterView.Version; own > p.meta.Version() {
		p.commands = append(p.commands, metadata.NewRaiseVersionCommand(own, p.c.cfg.Cluster))
		return
	}
	if known, _ := p.meta.KnownByAll(); known > p.meta.Version() && p.c.cfg.RaiseAfter > 0 && p.minBuildAge() >= p.c.cfg.RaiseAfter {
		p.finalizeVersion = known
	}
}

// minBuildAge returns the shortest time that any node has been running its current build, or 0 if a
// node has no recent report.
func (p *plan) minBuildAge() time.Duration {
	least := time.Duration(1<<63 - 1)
	for _, n := range p.meta.Nodes() {
		seconds := p.c.freshReport(raftcore.NodeID(n.GetNodeId())).GetKnownSeconds()
		least = min(least, time.Duration(min(seconds, 1<<32))*time.Second)
	}
	return least
}

package controller

import (
	"time"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// version lets the cluster use what all nodes know, once an upgrade has stood long enough not to be taken back. The node's own
// store comes first: then earlier builds are out, and only then the metadata say so.
func (p *plan) version() {
	if own := p.c.w.Version; own > p.meta.Version() {
		p.commands = append(p.commands, metadata.Raising(own, p.c.cfg.Cluster))
		return
	}
	if known, _ := p.meta.KnownByAll(); known > p.meta.Version() && p.c.cfg.RaiseAfter > 0 && p.knownFor() >= p.c.cfg.RaiseAfter {
		p.raise = known
	}
}

// knownFor is for how long all nodes have been running their builds; 0 while one of them does not say.
func (p *plan) knownFor() time.Duration {
	least := time.Duration(1<<63 - 1)
	for _, n := range p.meta.Nodes() {
		seconds := p.c.fresh(raftcore.NodeID(n.GetNodeId())).GetKnownSeconds()
		least = min(least, time.Duration(min(seconds, 1<<32))*time.Second)
	}
	return least
}

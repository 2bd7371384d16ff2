package actors

import (
	"sync/atomic"

	"github.com/multiraftd/multiraftd/raftcore"
)

// Gate holds the cluster version of this node's store. It is the highest version that the node may
// use, including in proposals.
//
// The LogWriter raises the version before it stores the first data that an older build could not
// read. That data can come from this node, or from a leader whose node learned of the new version
// first. When a batch requires a higher version:
//
//  1. Close locks older builds out of the store and stops them from connecting to this node.
//  2. The batch is committed together with the store's new format.
//  3. Version starts to return the new version.
type Gate struct {
	// Close durably locks out builds that do not support the version. It may be nil. If it fails,
	// nothing is stored.
	Close func(raftcore.Version) error

	version atomic.Uint32
}

// NewGate returns a Gate for a store at version v, with closeTo as its Close function.
func NewGate(v raftcore.Version, closeTo func(raftcore.Version) error) *Gate {
	g := &Gate{Close: closeTo}
	g.version.Store(uint32(v))
	return g
}

// Version returns the highest version that may be used. For a nil Gate that is Version2.
func (g *Gate) Version() raftcore.Version {
	if g == nil {
		return raftcore.Version2
	}
	return max(raftcore.Version2, raftcore.Version(g.version.Load()))
}

// blockOlderBuilds locks out builds that do not support version v. The LogWriter calls it before
// committing a batch that requires v.
func (g *Gate) blockOlderBuilds(v raftcore.Version) error {
	if g == nil || g.Close == nil {
		return nil
	}
	return g.Close(v)
}

func (g *Gate) setVersion(v raftcore.Version) {
	if g != nil {
		g.version.Store(uint32(v))
	}
}

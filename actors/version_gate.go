package actors

import (
	"sync/atomic"

	"github.com/multiraftd/multiraftd/raftcore"
)

// VersionGate holds the cluster version of this node's store. The node may not use features of a higher
// version, including in proposals.
//
// The LogWriter raises the version before it first stores data that an older build could not read.
// Such data can come from this node, or from a leader that learned of the new version earlier. The
// steps are:
//
//  1. BlockOlderBuilds stops older builds from opening the store or connecting to this node.
//  2. The batch is committed together with the store's new format number.
//  3. Version starts to return the new version.
type VersionGate struct {
	// BlockOlderBuilds durably prevents builds that do not support the given cluster version from using this
	// node. It may be nil. If it fails, the batch that needs the version is not stored.
	BlockOlderBuilds func(raftcore.Version) error

	version atomic.Uint32
}

// NewVersionGate returns a VersionGate for a store whose cluster version is v. The VersionGate calls
// blockOlderBuilds before it raises the version, to prevent older builds from using this node.
func NewVersionGate(v raftcore.Version, blockOlderBuilds func(raftcore.Version) error) *VersionGate {
	g := &VersionGate{BlockOlderBuilds: blockOlderBuilds}
	g.version.Store(uint32(v))
	return g
}

// Version returns the highest cluster version that this node may use. That is at least
// raftcore.OldestRunningVersion, even if g is nil.
func (g *VersionGate) Version() raftcore.Version {
	if g == nil {
		return raftcore.OldestRunningVersion
	}
	return max(raftcore.OldestRunningVersion, raftcore.Version(g.version.Load()))
}

// blockOlderBuilds prevents builds that do not support cluster version v from using this node. The
// LogWriter calls it before it stores a batch that requires v.
func (g *VersionGate) blockOlderBuilds(v raftcore.Version) error {
	if g == nil || g.BlockOlderBuilds == nil {
		return nil
	}
	return g.BlockOlderBuilds(v)
}

func (g *VersionGate) setVersion(v raftcore.Version) {
	if g != nil {
		g.version.Store(uint32(v))
	}
}

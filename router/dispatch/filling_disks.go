package dispatch

import (
	"maps"
	"slices"
	"sync/atomic"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// fillingDisks tracks the peers whose disks need early uploads. Only the Router changes it, and the
// replicas call has.
type fillingDisks struct {
	isLocalDiskFilling bool
	ticksLeft          map[raftcore.NodeID]int
	published          atomic.Pointer[[]raftcore.NodeID]
}

func (f *fillingDisks) has(n raftcore.NodeID) bool {
	nodes := f.published.Load()
	return nodes != nil && slices.Contains(*nodes, n)
}

func (f *fillingDisks) mark(n raftcore.NodeID, ticks int) {
	if f.ticksLeft == nil {
		f.ticksLeft = map[raftcore.NodeID]int{}
	}
	f.ticksLeft[n] = ticks
}

// refreshFillingDisks reports the local disk to the peers if it is filling up, and expires their reports.
func (r *routerState) refreshFillingDisks() {
	isFilling := r.meta.RemoteStorage() != nil && r.cfg.Replica.Space.NeedsEarlyUpload()
	if isFilling {
		r.sendToAllPeers(raftv1.Control_KIND_DISK_FILLING)
	}
	if isFilling && !r.fillingDisks.isLocalDiskFilling {
		r.cfg.Replica.Logger.Warn("the disk is filling up, so the tiered partitions with a replica here " +
			"upload their records regardless of local retention")
	}
	r.fillingDisks.isLocalDiskFilling = isFilling

	if f := &r.fillingDisks; len(f.ticksLeft) > 0 {
		maps.DeleteFunc(f.ticksLeft, func(n raftcore.NodeID, ticks int) bool {
			f.ticksLeft[n] = ticks - 1
			return ticks <= 1
		})
		f.published.Store(new(slices.Sorted(maps.Keys(f.ticksLeft))))
	}
}

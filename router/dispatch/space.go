package dispatch

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/multiraftd/multiraftd/actors"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/leadership"
)

// diskFullReportLifetimeTicks returns how long a peer's report of a full disk stays valid: one
// election timeout.
func (r *routerState) diskFullReportLifetimeTicks() int {
	return cmp.Or(r.cfg.Replica.ElectionTicks, 10)
}

// refreshDiskFullStatus notifies all peers if the local disk has no space for appends. It also
// expires old disk-full reports that peers have sent.
func (r *routerState) refreshDiskFullStatus() {
	if r.cfg.Replica.Space.Level() != actors.DiskSpaceEnough {
		r.sendToAllPeers(raftv1.Control_KIND_DISK_FULL)
	}

	before := len(r.diskFullReportTicksLeft)
	maps.DeleteFunc(r.diskFullReportTicksLeft, func(n raftcore.NodeID, ticks int) bool {
		r.diskFullReportTicksLeft[n] = ticks - 1
		return ticks <= 1
	})
	if len(r.diskFullReportTicksLeft) != before {
		r.publishRoutingTable()
	}
}

func (r *routerState) sendToAllPeers(kind raftv1.Control_Kind) {
	for _, n := range r.meta.Nodes() {
		if id := raftcore.NodeID(n.GetNodeId()); id != r.cfg.Replica.Node {
			r.cfg.Sender.SendControl(id, &raftv1.Control{Kind: kind})
		}
	}
}

// markPeerDiskFull records that a peer's disk is full.
func (r *routerState) markPeerDiskFull(n raftcore.NodeID) {
	_, known := r.diskFullReportTicksLeft[n]
	r.diskFullReportTicksLeft[n] = r.diskFullReportLifetimeTicks()
	if !known {
		r.publishRoutingTable()
	}
}

// RoomFor checks that there is enough disk space for a client's append to replica h. It returns an
// error unless both this node and a majority of the voters have free space. Internal commands need
// no check, because they are small and some of them free space.
//
// If only the local disk is full, RoomFor also starts a leadership transfer to a node with free
// space. A full disk therefore blocks a partition only briefly. Only an append triggers the
// transfer, so idle partitions keep their leader.
func (c *Core) RoomFor(h *ReplicaHandle) error {
	level := c.cfg.Replica.Space.Level()
	voters := h.Status.Load().Voters
	full := c.Table().Full
	if level != actors.DiskSpaceEnough {
		full = append(slices.Clone(full), c.Node())
	}

	switch {
	case !quorumHasSpace(full, voters):
		return newDiskFullError("the disks of nodes %v are nearly full. Appends are rejected until a majority of the "+
			"partition's replicas (on nodes %v) has free disk space", full, voters)
	case level != actors.DiskSpaceEnough:
		c.Dispatch(Routed{h.Group, &actors.TransferLeadership{
			AvoidNodes: full, Reason: leadership.ReasonDiskFull,
		}})
		return newDiskFullError(
			"the disk of node %d is nearly full (%v); transferring partition leadership to a node with free space",
			c.Node(), level)
	default:
		return nil
	}
}

// DiskFullError is the error for an append that is rejected for lack of disk space. Its message
// names the nodes whose disks are full.
type DiskFullError struct{ message string }

func (e *DiskFullError) Error() string { return e.message }

func newDiskFullError(format string, args ...any) error {
	return &DiskFullError{fmt.Sprintf(format, args...)}
}

// quorumHasSpace reports whether a majority of the voters has free disk space. If so, appends can
// continue safely: the voters with full disks fall behind, and catch up later.
func quorumHasSpace(diskFullNodes, voters []raftcore.NodeID) bool {
	if len(diskFullNodes) == 0 {
		return true
	}

	withSpace := 0
	for _, n := range voters {
		if !slices.Contains(diskFullNodes, n) {
			withSpace++
		}
	}
	return withSpace > len(voters)/2
}

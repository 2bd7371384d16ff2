package dispatch

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/multiraftd/multiraftd/actors"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// fullTicks is for how many ticks a peer that said that its disk is full counts as that: an election timeout.
func (r *roster) fullTicks() int { return cmp.Or(r.cfg.Replica.ElectionTicks, 10) }

// tellSpace says to all peers, at each tick, that this disk has no room for appends, and forgets peers that
// have not said so for a while.
func (r *roster) tellSpace() {
	if r.cfg.Replica.Space.Level() != actors.SpaceEnough {
		for _, n := range r.meta.Nodes() {
			if id := raftcore.NodeID(n.GetNodeId()); id != r.cfg.Replica.Node {
				r.cfg.Sender.SendControl(id, &raftv1.Control{Kind: raftv1.Control_KIND_DISK_FULL})
			}
		}
	}
	before := len(r.full)
	maps.DeleteFunc(r.full, func(n raftcore.NodeID, ticks int) bool {
		r.full[n] = ticks - 1
		return ticks <= 1
	})
	if len(r.full) != before {
		r.publish()
	}
}

// peerFull takes note that a peer's disk has no room.
func (r *roster) peerFull(n raftcore.NodeID) {
	_, known := r.full[n]
	if r.full[n] = r.fullTicks(); !known {
		r.publish()
	}
}

// RoomFor refuses what clients append when this node's disk is low, or those of so many followers that the rest
// is no majority. Commands go through: they are small, and some free space.
//
// Where only this disk is in the way, a node with room is asked to lead. So a full disk stops no partition for long, and
// only those move that are appended to.
func (c *Core) RoomFor(h *Hosted) error {
	level, voters, full := c.cfg.Replica.Space.Level(), h.Board.Load().Voters, c.Table().Full
	if level != actors.SpaceEnough {
		full = append(slices.Clone(full), c.Node())
	}
	switch {
	case !quorumHasRoom(full, voters):
		return diskFullError("the disks of nodes %v are nearly full. Appends are rejected until a majority of the partition's replicas (on nodes %v) has free disk space", full, voters)
	case level != actors.SpaceEnough:
		c.Dispatch(Routed{h.Group, &actors.Transfer{Avoid: full}})
		return diskFullError("the disk of node %d is nearly full (%v); transferring partition leadership to a node with free space", c.Node(), level)
	default:
		return nil
	}
}

// DiskFullError refuses an append, and says whose disks are in the way.
type DiskFullError struct{ why string }

func (e *DiskFullError) Error() string { return e.why }

func diskFullError(format string, args ...any) error {
	return &DiskFullError{fmt.Sprintf(format, args...)}
}

// quorumHasRoom says whether a majority of voters is on nodes whose disk is not full.
// A minority may be full: it falls behind and catches up, while the others keep every promise.
func quorumHasRoom(full, voters []raftcore.NodeID) bool {
	if len(full) == 0 {
		return true
	}
	room := 0
	for _, n := range voters {
		if !slices.Contains(full, n) {
			room++
		}
	}
	return room > len(voters)/2
}

package api

import (
	"fmt"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// damageReasons lists the replicas that are damaged, and those that take the place of one.
func (c *census) damageReasons() []*multiraftv1.HealthReason {
	var damaged reasonList
	for i := range c.groups {
		g := &c.groups[i]
		n, replaced := g.placed.Replaces()
		if replaced {
			damaged.add(fmt.Sprintf("the replica of %s on node %d is damaged: %s", g.what, n, g.placed.Open.Damage), "something that it had stored can't be read",
				"wait: a new replica is being filled from the others, on the same node")
		}
		for _, st := range g.damaged {
			if on := raftcore.NodeID(st.GetNodeId()); !replaced || on != n {
				why := st.GetFailure()
				if why == "" {
					why = "some of its stored data is corrupt. It keeps running and serves the rest"
				}
				damaged.add(fmt.Sprintf("the replica of %s on node %d is damaged: %s", g.what, on, st.GetDamage()), why, c.damagedTry(g, st))
			}
		}
	}
	return damaged.all()
}

// damagedTry says how the replica is replaced: by itself, where the others are a majority and the cluster's version has it.
func (c *census) damagedTry(g *groupState, st *multiraftv1.ReplicaStatus) string {
	switch {
	case g.id == raftcore.MetadataGroup:
		return fmt.Sprintf("wait: corrupt entries are fetched from the other nodes. If this reason remains, stop the node and replace it: %s", c.anew(raftcore.NodeID(st.GetNodeId())))
	case len(g.members) < 2:
		return fmt.Sprintf("there is no other copy. Read out what is left, mrctl topic delete %s, and restore it from a backup if there is one", g.topic)
	case g.leader == 0:
		return "start the nodes that are not alive: the replica is repaired from their copies"
	case max(c.meta.Version(), c.raised) < raftcore.Version4:
		return "upgrade all nodes, then type mrctl cluster finalize: a new replica is filled from then on. Or: " + moveAwayAndBack(g, raftcore.NodeID(st.GetNodeId()))
	case st.GetFailure() == "" && len(g.voters) < 3:
		return "wait: corrupt entries are fetched from the other replica. If this reason remains: " + moveAwayAndBack(g, raftcore.NodeID(st.GetNodeId()))
	}
	return "wait: corrupt entries are fetched from the other replicas. If that fails, a new replica is filled from the others once a majority is intact and caught up"
}

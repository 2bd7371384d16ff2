package main

import (
	"github.com/multiraftd/multiraftd/actors"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/broker/admin"
	"github.com/multiraftd/multiraftd/router/broker/inspect"
)

// runOperator takes out as many nodes as one of the three commands approves. The decisions are made
// by the product's code on the metadata leader; only the gRPC calls are left out.
func (sc *maintenanceScenario) runOperator() {
	sim := sc.sim
	if sc.rnd.IntN(3) == 0 {
		sc.startMove(sc.raftGroups[1+sc.rnd.IntN(len(sc.raftGroups)-1)])
		sim.eventLoop.runUntil(sim.eventLoop.now + sim.randomDuration(0, electionTimeout))
	}

	switch kind := sc.rnd.IntN(4); {
	case kind == 0 && len(sim.nodes) > 3:
		sc.drainAndStopNode(sim.nodes[sc.rnd.IntN(len(sim.nodes))])
		sc.checkAllRaftGroupsCommit("drain")
	case kind <= 2 && len(sim.nodes) > metadataVotersMax:
		sc.removeApprovedNodes(sim.nodes...)
		sc.checkAllRaftGroupsCommit("remove")
	default:
		sc.stopApprovedNodes()
		sc.checkAllRaftGroupsCommit("can-stop")
	}
}

// recordVerdict counts the product's decision about node n, and stops the node if it is approved.
func (sc *maintenanceScenario) recordVerdict(command string, n *node, approved bool) {
	if !approved {
		sc.verdicts[command+" refused"]++
		return
	}

	sc.verdicts[command+" approved"]++
	if n.up {
		sc.sim.recordFault(nodeCrashed, "node %d stops with the approval of %s", n.id, command)
		n.crash()
		sc.sim.faultInjector.notifyPeersOfExit(n)
	}
}

// stopApprovedNodes runs can-stop for one node after another.
func (sc *maintenanceScenario) stopApprovedNodes() {
	sim := sc.sim
	for _, i := range sc.rnd.Perm(len(sim.nodes)) {
		if !sim.eventLoop.await(progressTimeout, func() bool { return sim.leaderOf(raftcore.MetadataGroup) != nil }) {
			return // checkAllRaftGroupsCommit reports it
		}

		in := inspect.NewClusterViewInput(sim.leaderOf(raftcore.MetadataGroup).routerCore)
		in.StatusByNode = map[raftcore.NodeID]*multiraftv1.NodeStatusResponse{}
		for _, n := range sim.nodes {
			if n.up {
				in.StatusByNode[raftcore.NodeID(n.id)] = n.statusResponse()
			}
		}

		n := sim.nodes[i]
		reasons := inspect.NewClusterView(in).ReasonsNotToStopNode(raftcore.NodeID(n.id))
		sc.recordVerdict("can-stop", n, len(reasons) == 0)
		sim.eventLoop.runUntil(sim.eventLoop.now + sim.randomDuration(0, electionTimeout/2))
	}
}

// removeApprovedNodes requests the removal of all the nodes concurrently, without force.
func (sc *maintenanceScenario) removeApprovedNodes(nodes ...*node) {
	sim := sc.sim
	leader := sim.leaderOf(raftcore.MetadataGroup)
	if leader == nil {
		return
	}

	for _, n := range nodes {
		remove := &metav1.RemoveNode{NodeId: n.id, Forget: true}
		if admin.CheckNodeRemoval(leader.routerCore, remove) != nil {
			sc.recordVerdict("remove", n, false)
			continue
		}

		payload := marshalCommand(&metav1.Command{Command: &metav1.Command_RemoveNode{RemoveNode: remove}})
		proposeOnNode(leader, raftcore.MetadataGroup, payload, func(res actors.ProposeResult) {
			removed := res.Err == nil && res.Outcome.Verdict == raftcore.Accepted
			sim.eventLoop.scheduleAfter(0, func() { sc.recordVerdict("remove", n, removed) })
		})
	}
}

// drainAndStopNode drains node n, and stops it as soon as the drain is reported as done. Half of
// the operators are impatient, and keep requesting the node's removal in the meantime.
func (sc *maintenanceScenario) drainAndStopNode(n *node) {
	sim := sc.sim
	drain := &metav1.SetNodeState{NodeId: n.id, State: metav1.NodeState_NODE_STATE_DRAINING}
	sc.commitCommand(&metav1.Command{Command: &metav1.Command_SetNodeState{SetNodeState: drain}})

	impatient := sc.rnd.IntN(2) == 0
	done := sim.eventLoop.await(progressTimeout/2, func() bool {
		if impatient {
			sc.removeApprovedNodes(n)
		}

		leader := sim.leaderOf(raftcore.MetadataGroup)
		return leader != nil &&
			admin.DrainProgress(leader.routerCore, raftcore.NodeID(n.id), n.statusResponse()).GetDone()
	})
	sc.recordVerdict("drain", n, done)
}

// statusResponse returns the node's response to a status request, or nil if the node is down.
func (n *node) statusResponse() *multiraftv1.NodeStatusResponse {
	if !n.up {
		return nil
	}

	resp := &multiraftv1.NodeStatusResponse{NodeId: n.id, DiskSpace: inspect.DiskSpaceToAPI(n.diskSpace.Level())}
	for _, g := range n.routerCore.Table().Groups() {
		if st := n.status(g); st != nil {
			resp.Replicas = append(resp.Replicas, inspect.ReplicaStatusToAPI(st, 0))
		}
	}
	return resp
}

package controller

import (
	"cmp"
	"slices"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// registrationWaitElectionTimeouts is how long the controller of a new cluster waits for the last
// bootstrap nodes to register.
const registrationWaitElectionTimeouts = 5

// planCoordinatorCreation creates the Raft groups that coordinate consumer groups. It waits until
// all bootstrap nodes have registered, because the first node would otherwise host every
// coordinator. After a while a majority is enough, because no node is ready without coordinators.
// They get their other replicas when more nodes register.
func (p *planningRound) planCoordinatorCreation() {
	if p.controller.cfg.Coordinators < 0 || p.clusterMetadata.Coordinators() != nil || len(p.metadataCommands) > 0 {
		return
	}

	voters, recorded := p.clusterMetadata.Target(raftcore.MetadataGroup)
	needed := len(voters.Voters)
	if c := p.controller; c.nowTicks-c.termStartTick >= registrationWaitElectionTimeouts*c.cfg.ElectionTicks {
		needed = raftcore.QuorumSize(needed)
	}
	if !recorded || len(p.clusterMetadata.Nodes()) < needed {
		return
	}

	var away []uint64
	for _, n := range p.clusterMetadata.Nodes() {
		if !p.acceptsReplicas(n) {
			away = append(away, n.GetNodeId())
		}
	}

	away = p.clusterMetadata.NodesToAvoid(p.clusterMetadata.CoordinatorReplicationFactor(), away,
		p.controller.nodesLowOnSpace())
	p.metadataCommands = append(p.metadataCommands, &metav1.Command{Command: &metav1.Command_CreateCoordinators{
		CreateCoordinators: &metav1.CreateCoordinators{
			Groups: uint32(cmp.Or(p.controller.cfg.Coordinators, metadata.CoordinatorCountDefault)),
			Away:   away,
		}}})
}

// dropEvictedCoordinatorTargets changes the move of a coordinator that is waiting for a replica which
// it no longer needs, on a node that is leaving the cluster. Such a move could otherwise wait for a
// replacement node forever. It reports whether it planned a change.
func (p *planningRound) dropEvictedCoordinatorTargets(g metadata.Group) bool {
	if !g.HasCoordinatorReplication() {
		return false
	}

	var staying []raftcore.NodeID
	awaitsEvictedNode := false
	for _, m := range g.Open.Voters {
		if p.controller.evictionReason(g.ID, m) == "" {
			staying = append(staying, m.Node)
		} else if !slices.Contains(g.Current, m) {
			awaitsEvictedNode = true
		}
	}

	if !awaitsEvictedNode || len(staying) < g.Copies() {
		return false
	}
	p.setTargetReplicas(g.ID, staying, true)
	return true
}

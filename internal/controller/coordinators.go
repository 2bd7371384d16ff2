package controller

import (
	"cmp"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// coordinatorsMade is how many groups coordinate the consumer groups of a cluster: enough to spread them over its nodes, and few
// enough to be awake all the time.
const coordinatorsMade = 16

// coordinators makes the groups that coordinate consumer groups. It waits for the nodes that found the cluster: else the first one
// would get all of them.
func (p *plan) coordinators() {
	if p.c.cfg.Coordinators < 0 || !p.meta.Version().Has(raftcore.FeatureCoordinators) || p.meta.Coordinators() != nil || len(p.commands) > 0 {
		return
	}
	voters, recorded := p.meta.Target(raftcore.MetadataGroup)
	if !recorded || len(p.meta.Nodes()) < len(voters.Voters) {
		return
	}
	var away []uint64
	for _, n := range p.meta.Nodes() {
		if !p.takes(n) {
			away = append(away, n.GetNodeId())
		}
	}
	p.commands = append(p.commands, &metav1.Command{Command: &metav1.Command_CreateCoordinators{
		CreateCoordinators: &metav1.CreateCoordinators{Groups: uint32(cmp.Or(p.c.cfg.Coordinators, coordinatorsMade)), Away: away}}})
}

package grpcapi

import (
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/reason"
)

const demoteNodeRPC = "AdminService.DemoteNode"

func (r *rpcErrorFixture) cancelDemotion(id uint64) func() error {
	return func() error {
		_, err := r.adminClient.DemoteNode(r.ctx, &multiraftv1.DemoteNodeRequest{NodeId: id, Cancel: true})
		return err
	}
}

// addDemotionCases raises the cluster version to 11, so call it after the cases that need a lower one.
func (r *rpcErrorFixture) addDemotionCases() {
	r.addReplicaErrorCases(demoteNodeRPC, func() error {
		return r.cancelDemotion(1)()
	})
	r.addCase(demoteNodeRPC, reason.InvalidArgument, r.cancelDemotion(0))
	r.addCase(demoteNodeRPC, reason.UnknownNode, r.cancelDemotion(77))
	r.addMetadataErrorCases(demoteNodeRPC, r.cancelDemotion(1), metadata.ErrNodeRemoved)
}

package grpcapi

import (
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

func (r *rpcErrorFixture) setSealing() error {
	_, err := r.adminClient.SetSealing(r.ctx, &multiraftv1.SetSealingRequest{Paused: true})
	return err
}

// addSealingCases raises the cluster version to 10, so call it after the cases that need a lower one.
func (r *rpcErrorFixture) addSealingCases() {
	r.addReplicaErrorCases("AdminService.SetSealing", func() error {
		return r.setSealing()
	})
}

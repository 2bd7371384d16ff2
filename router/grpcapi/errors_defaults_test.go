package grpcapi

import (
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/router/reason"
)

const alterDefaultsRPC = "AdminService.AlterClusterDefaults"

func (r *rpcErrorFixture) setDefaultCall(name, value string) func() error {
	return func() error {
		_, err := r.adminClient.AlterClusterDefaults(r.ctx, &multiraftv1.AlterClusterDefaultsRequest{
			Changes: []*multiraftv1.TopicSetting{{Name: name, Value: &value}},
		})
		return err
	}
}

// addDefaultsCases raises the cluster version to 10, so call it after the cases that need a lower one.
func (r *rpcErrorFixture) addDefaultsCases() {
	r.addCase(alterDefaultsRPC, reason.InvalidArgument, r.setDefaultCall("num.partitions", "0"))
	r.addCase(alterDefaultsRPC, reason.NotEnoughNodes, func() error {
		return r.setDefaultCall("default.replication.factor", "7")()
	})
	r.addReplicaErrorCases(alterDefaultsRPC, r.setDefaultCall("num.partitions", "2"))
}

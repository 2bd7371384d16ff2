package grpcapi

import (
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/router/reason"
)

const verifyRemoteRPC, claimRemoteRPC = "AdminService.VerifyRemoteObjects", "AdminService.ClaimRemoteStorage"

func (r *rpcErrorFixture) claimRemoteStorage() error {
	_, err := r.adminClient.ClaimRemoteStorage(r.ctx, &multiraftv1.ClaimRemoteStorageRequest{})
	return err
}

func (r *rpcErrorFixture) verifyRemoteCall(topic string, partition uint32, offset int64) func() error {
	return func() error {
		_, err := r.adminClient.VerifyRemoteObjects(r.ctx,
			&multiraftv1.VerifyRemoteObjectsRequest{Topic: topic, Partition: partition, FromOffset: offset})
		return err
	}
}

// addTieringCases raises the cluster version to 10, so call it after the cases that need a lower one.
func (r *rpcErrorFixture) addTieringCases() {
	r.addCase(claimRemoteRPC, reason.InvalidArgument, func() error {
		return r.claimRemoteStorage() // the node has no remote storage
	})
	r.addReplicaErrorCases(claimRemoteRPC, r.claimRemoteStorage, reason.OutcomeUnknown)

	r.addReplicaErrorCases(verifyRemoteRPC, r.verifyRemoteCall("t", 0, 0), reason.OutcomeUnknown)
	r.addCase(verifyRemoteRPC, reason.UnknownTopic, r.verifyRemoteCall("missing", 0, 0))
	r.addCase(verifyRemoteRPC, reason.UnknownPartition, r.verifyRemoteCall("t", 9, 0))
	r.addCase(verifyRemoteRPC, reason.InvalidArgument, r.verifyRemoteCall("t", 0, -1))

	r.addCase("AdminService.FindRemoteObject", reason.InvalidArgument, func() error {
		_, err := r.adminClient.FindRemoteObject(r.ctx, &multiraftv1.FindRemoteObjectRequest{Name: "../owner"})
		return err
	})
}

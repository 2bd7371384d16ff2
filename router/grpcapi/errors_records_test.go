package grpcapi

import (
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/router/reason"
)

func (r *rpcErrorFixture) deleteRecords(topic uint64, partition uint32, before int64) func() error {
	return func() error {
		_, err := r.adminClient.DeleteRecords(r.ctx,
			&multiraftv1.DeleteRecordsRequest{TopicId: topic, Partition: partition, BeforeOffset: before})
		return err
	}
}

func (r *rpcErrorFixture) addDeleteRecordsCases() {
	const rpc = "AdminService.DeleteRecords"
	r.addReplicaErrorCases(rpc, r.deleteRecords(r.topicID, 0, 0))
	r.addCase(rpc, reason.UnknownTopic, r.deleteRecords(99, 0, 0))
	r.addCase(rpc, reason.UnknownPartition, r.deleteRecords(r.topicID, 9, 0))
	r.addCase(rpc, reason.OffsetOutOfRange, r.deleteRecords(r.topicID, 0, 1<<40))
	r.addCase(rpc, reason.InvalidArgument, r.deleteRecords(r.topicID, 0, -1))
	r.addCase(rpc, reason.InvalidArgument, func() error {
		// This case needs a compacted topic, and therefore its own node.
		n := newSingleNode(r.t)
		topic := n.createTopic(r.ctx, "t", 1, 1)
		n.compactImmediately(r.ctx, topic)

		_, err := n.adminClient.DeleteRecords(r.ctx, &multiraftv1.DeleteRecordsRequest{TopicId: topic})
		return err
	})
}

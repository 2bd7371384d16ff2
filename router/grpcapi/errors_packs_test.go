package grpcapi

import (
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/router/reason"
)

func (r *rpcErrorFixture) addCorruptPackCases() {
	const findRPC, dropRPC = "AdminService.FindCorruptPack", "AdminService.DropCorruptPack"
	end := func(_ any, err error) error { return err }
	find := func(topic string, partition uint32, offset int64) func() error {
		req := &multiraftv1.FindCorruptPackRequest{Topic: topic, Partition: partition, FromOffset: offset}
		return func() error { return end(r.adminClient.FindCorruptPack(r.ctx, req)) }
	}
	drop := func(topic string, partition uint32, offset int64) func() error {
		req := &multiraftv1.DropCorruptPackRequest{Topic: topic, Partition: partition, FirstOffset: offset}
		return func() error { return end(r.adminClient.DropCorruptPack(r.ctx, req)) }
	}

	r.addReplicaErrorCases(findRPC, find("t", 0, 0), reason.OutcomeUnknown)
	r.addCase(findRPC, reason.UnknownTopic, find("missing", 0, 0))
	r.addCase(findRPC, reason.UnknownPartition, find("t", 9, 0))
	r.addCase(findRPC, reason.InvalidArgument, find("t", 0, -1))

	r.addReplicaErrorCases(dropRPC, drop("t", 0, 0))
	r.addCase(dropRPC, reason.UnknownTopic, drop("missing", 0, 0))
	r.addCase(dropRPC, reason.UnknownPartition, drop("t", 9, 0))
	r.addCase(dropRPC, reason.InvalidArgument, drop("t", 0, -1))
	r.addCase(dropRPC, reason.InvalidArgument, drop("t", 0, 0)) // the record is not compacted
	r.addCase(dropRPC, reason.PackNotLost, func() error {
		// This case stores a record, so it needs its own node.
		n := newSingleNode(r.t)
		topic := n.createTopic(r.ctx, "t", 1, 1)
		n.compactImmediately(r.ctx, topic)
		n.appendKeyedValues(r.ctx, topic, "a=1")
		n.awaitCompactedUpTo(1)

		return end(n.adminClient.DropCorruptPack(r.ctx, &multiraftv1.DropCorruptPackRequest{Topic: "t"}))
	})
}

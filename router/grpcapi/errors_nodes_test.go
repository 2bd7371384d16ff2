package grpcapi

import (
	"github.com/multiraftd/multiraftd/actors"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/reason"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func (r *rpcErrorFixture) addNodeAdminCases() {
	join := func(storeID string) func() error {
		return func() error {
			_, err := r.adminClient.JoinNode(r.ctx, &multiraftv1.JoinNodeRequest{
				StoreId:    storeID,
				ClientAddr: "a:1",
				PeerAddr:   "a:2",
			})
			return err
		}
	}

	r.addReplicaErrorCases("AdminService.JoinNode", join("s"))
	r.addCase("AdminService.JoinNode", reason.InvalidArgument, join(""))
	r.addMetadataErrorCases("AdminService.JoinNode", join("s"), metadata.ErrNodeRemoved,
		metadata.ErrMetadataVotersUnknown, metadata.ErrBuildTooOld)

	drain := func(id uint64) func() error {
		return func() error {
			_, err := r.adminClient.DrainNode(r.ctx, &multiraftv1.DrainNodeRequest{NodeId: id})
			return err
		}
	}

	r.addReplicaErrorCases("AdminService.DrainNode", drain(5))
	r.addCase("AdminService.DrainNode", reason.InvalidArgument, drain(0))
	r.addCase("AdminService.DrainNode", reason.UnknownNode, drain(77))
	r.addMetadataErrorCases("AdminService.DrainNode", drain(5), metadata.ErrNodeRemoved)

	remove := func(id uint64) func() error {
		return func() error {
			_, err := r.adminClient.RemoveNode(r.ctx, &multiraftv1.RemoveNodeRequest{NodeId: id})
			return err
		}
	}

	r.addReplicaErrorCases("AdminService.RemoveNode", remove(5))
	r.addCase("AdminService.RemoveNode", reason.InvalidArgument, remove(0))
	r.addCase("AdminService.RemoveNode", reason.UnknownNode, remove(77))
	r.addCase("AdminService.RemoveNode", reason.NodeInUse, remove(1))
	r.addCase("AdminService.GetTrace", reason.InvalidArgument, func() error {
		_, err := r.adminClient.GetTrace(r.ctx, &multiraftv1.GetTraceRequest{TraceId: "4BF9"})
		return err
	})
	r.addCase("AdminService.CanStop", reason.UnknownNode, func() error {
		_, err := r.adminClient.CanStop(r.ctx, &multiraftv1.CanStopRequest{NodeId: 77})
		return err
	})

	// This case needs a removed node, so it adds a second node and removes it.
	r.addCase("AdminService.CanStop", reason.NodeRemoved, func() error {
		resp, err := r.adminClient.JoinNode(r.ctx, &multiraftv1.JoinNodeRequest{
			StoreId:    "gone",
			ClientAddr: "a:1",
			PeerAddr:   "a:2",
			Rules:      uint32(raftcore.LatestSupportedVersion),
		})
		must(r.t, err)
		must(r.t, remove(resp.GetNodeId())())
		testkit.Eventually(r.t, "the routing table has the removal", func() bool {
			_, removed := r.core.Table().Meta.Removed(raftcore.NodeID(resp.GetNodeId()))
			return removed
		})
		_, err = r.adminClient.CanStop(r.ctx, &multiraftv1.CanStopRequest{NodeId: resp.GetNodeId()})
		return err
	})
}

func (r *rpcErrorFixture) addPartitionMoveCases() {
	move := func(topic string, partition uint32, nodes ...uint64) func() error {
		return func() error {
			_, err := r.adminClient.MovePartition(r.ctx, &multiraftv1.MovePartitionRequest{
				Topic:     topic,
				Partition: partition,
				Nodes:     nodes,
			})
			return err
		}
	}

	r.addReplicaErrorCases("AdminService.MovePartition", move("t", 0, 1))
	r.addCase("AdminService.MovePartition", reason.InvalidArgument, move("t", 0))
	r.addCase("AdminService.MovePartition", reason.InvalidArgument, move("t", 0, 1, 1))
	r.addCase("AdminService.MovePartition", reason.UnknownTopic, move("nobody", 0, 1))
	r.addCase("AdminService.MovePartition", reason.UnknownPartition, move("t", 9, 1))
	r.addCase("AdminService.MovePartition", reason.UnknownNode, move("t", 0, 1, 77))
	r.addMetadataErrorCases("AdminService.MovePartition", move("t", 0, 1), metadata.ErrNodeRemoved,
		metadata.ErrNodeDraining, metadata.ErrMoveInProgress, metadata.ErrReplicaRemovalPending,
		metadata.ErrUnknownRaftGroup)

	transfer := func(topic string, partition uint32) func() error {
		return func() error {
			_, err := r.adminClient.TransferLeader(r.ctx, &multiraftv1.TransferLeaderRequest{
				Topic:     topic,
				Partition: partition,
				NodeId:    2,
			})
			return err
		}
	}

	r.addReplicaErrorCases("AdminService.TransferLeader", transfer("t", 0), reason.Overloaded, reason.ReplicaFailed)
	r.addUndispatchedCases("AdminService.TransferLeader", transfer("t", 0), reason.ReplicaFailed)
	r.addCase("AdminService.TransferLeader", reason.UnknownTopic, transfer("nobody", 0))
	r.addCase("AdminService.TransferLeader", reason.UnknownPartition, transfer("t", 9))
	r.addCase("AdminService.TransferLeader", reason.NoSuccessor, transfer("t", 0))

	// Clients must not retry these failures, because each attempt blocks appends.
	for _, err := range []error{actors.ErrTransferTimeout, actors.ErrTransferAbandoned} {
		r.addCase("AdminService.TransferLeader", reason.NoSuccessor, r.withReplicaError(err, transfer("t", 0)))
	}
}

// addUpgradeCases adds the error cases for cluster upgrades. These cases finalize the upgrade, and
// a node with an older build cannot join after that. Add any case that needs such a node before
// calling addUpgradeCases.
func (r *rpcErrorFixture) addUpgradeCases() {
	finalize := func() error {
		_, err := r.adminClient.FinalizeUpgrade(r.ctx, &multiraftv1.FinalizeUpgradeRequest{})
		return err
	}
	r.addCase("AdminService.FinalizeUpgrade", reason.UpgradeIncomplete, func() error {
		old, err := r.adminClient.JoinNode(r.ctx, &multiraftv1.JoinNodeRequest{
			StoreId:    "old",
			ClientAddr: "a:1",
			PeerAddr:   "a:2",
			Rules:      uint32(raftcore.OldestRunningVersion),
		})
		must(r.t, err)
		testkit.Eventually(r.t, "the old node is known", func() bool {
			_, known := r.core.Table().Meta.Node(raftcore.NodeID(old.GetNodeId()))
			return known
		})
		defer func() {
			_, err := r.adminClient.RemoveNode(r.ctx, &multiraftv1.RemoveNodeRequest{NodeId: old.GetNodeId()})
			must(r.t, err)
			// The following cases need a cluster without the old node.
			testkit.Eventually(r.t, "the routing table has the removal", func() bool {
				_, removed := r.core.Table().Meta.Removed(raftcore.NodeID(old.GetNodeId()))
				return removed
			})
		}()
		return finalize()
	})

	alter := func(replicas uint32) func() error {
		return func() error {
			_, err := r.adminClient.AlterTopic(r.ctx, &multiraftv1.AlterTopicRequest{
				Topic:    &multiraftv1.AlterTopicRequest_Name{Name: "t"},
				Replicas: &replicas,
			})
			return err
		}
	}

	extend := func() error {
		_, err := r.adminClient.AddPartitions(r.ctx, &multiraftv1.AddPartitionsRequest{
			Topic:      &multiraftv1.AddPartitionsRequest_Name{Name: "t"},
			Partitions: 2,
		})
		return err
	}

	// The first call raises the store's version before its proposal fails.
	r.addCase("AdminService.FinalizeUpgrade", reason.OutcomeUnknown, r.withReplicaError(actors.ErrStopped, finalize))
	r.addReplicaErrorCases("AdminService.FinalizeUpgrade", finalize)
	r.addReplicaErrorCases("AdminService.AddPartitions", extend)
	r.addMetadataErrorCases("AdminService.AddPartitions", extend, metadata.ErrUnknownTopic, metadata.ErrNotEnoughNodes,
		&metadata.InvalidError{Field: "partitions"})
	r.addCase("AdminService.AlterTopic", reason.NotEnoughNodes, alter(2))
}

func (r *rpcErrorFixture) setRebalancing() error {
	_, err := r.adminClient.SetRebalancing(r.ctx, &multiraftv1.SetRebalancingRequest{})
	return err
}

func (r *rpcErrorFixture) unpinPartitionCall(topic string, partition uint32) func() error {
	return func() error {
		_, err := r.adminClient.UnpinPartitions(r.ctx, &multiraftv1.UnpinPartitionsRequest{
			Topic:     topic,
			Partition: &partition,
		})
		return err
	}
}

// addRebalancingCases adds the error cases for replica rebalancing. Call it after adding the cases
// that raise the cluster version to 8.
func (r *rpcErrorFixture) addRebalancingCases() {
	r.addReplicaErrorCases("AdminService.SetRebalancing", r.setRebalancing)
	r.addReplicaErrorCases("AdminService.UnpinPartitions", r.unpinPartitionCall("t", 0))
	r.addCase("AdminService.UnpinPartitions", reason.UnknownTopic, r.unpinPartitionCall("missing", 0))
	r.addCase("AdminService.UnpinPartitions", reason.UnknownPartition, r.unpinPartitionCall("t", 9))

	for _, req := range []*multiraftv1.CanStopRequest{{Rack: "missing"}, {Rack: "a", NodeId: 1}} {
		r.addCase("AdminService.CanStop", reason.InvalidArgument, func() error {
			_, err := r.adminClient.CanStop(r.ctx, req)
			return err
		})
	}
}

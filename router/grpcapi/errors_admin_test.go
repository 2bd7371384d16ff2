package grpcapi

import (
	"strings"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/reason"
)

func (r *rpcErrorFixture) addAdminCases() {
	r.addReplicaErrorCases("LogService.InitProducer", func() error {
		_, err := r.logClient.InitProducer(r.ctx, &multiraftv1.InitProducerRequest{})
		return err
	})

	create := func(name string, partitions, replicas uint32, id string) func() error {
		return func() error {
			_, err := r.adminClient.CreateTopic(r.ctx, &multiraftv1.CreateTopicRequest{
				Name:       name,
				Partitions: partitions,
				Replicas:   replicas,
				RequestId:  []byte(id),
			})
			return err
		}
	}

	const id = "sixteen bytes id"
	r.addReplicaErrorCases("AdminService.CreateTopic", create("u", 1, 1, id))
	r.addCase("AdminService.CreateTopic", reason.TopicExists, create("t", 1, 1, id))
	r.addCase("AdminService.CreateTopic", reason.NotEnoughNodes, create("u", 1, 2, id))
	r.addCase("AdminService.CreateTopic", reason.InvalidArgument, create("../u", 1, 1, id))
	r.addCase("AdminService.CreateTopic", reason.InvalidArgument, create("u", 0, 1, id))
	r.addCase("AdminService.CreateTopic", reason.InvalidArgument, create("u", 1, 1, "short"))
	r.addCase("AdminService.CreateTopic", reason.InvalidArgument,
		r.withRejection(&metadata.LimitError{Resource: "groups", Max: 1}, create("u", 1, 1, id)))
	r.addTopicChangeCases()

	register := func(storeID string, start uint64) func() error {
		return func() error {
			_, err := r.adminClient.RegisterNode(r.ctx, &multiraftv1.RegisterNodeRequest{
				NodeId:      5,
				StoreId:     storeID,
				StartNumber: start,
				ClientAddr:  "a:1",
				PeerAddr:    "a:2",
			})
			return err
		}
	}

	r.addReplicaErrorCases("AdminService.RegisterNode", register("s", 2))
	r.addMetadataErrorCases("AdminService.RegisterNode", register("s", 2), metadata.ErrDataDirOutdated,
		metadata.ErrDataDirCopied, metadata.ErrDataDirChanged, metadata.ErrUnknownNode, metadata.ErrNodeRemoved,
		metadata.ErrBuildTooOld)
	r.addCase("AdminService.RegisterNode", reason.InvalidArgument, register("", 3))
	r.addCase("AdminService.RegisterNode", reason.InvalidArgument,
		register(strings.Repeat("s", metadata.NodeFieldBytesMax+1), 3))
	r.addCase("AdminService.NodeStatus", reason.InvalidArgument, func() error {
		_, err := r.adminClient.NodeStatus(r.ctx, &multiraftv1.NodeStatusRequest{
			GroupIds: make([]uint64, metadata.ClusterPartitionsMax+1),
		})
		return err
	})

	group := func(id uint64) func() error {
		return func() error {
			_, err := r.adminClient.DescribeGroup(r.ctx, &multiraftv1.DescribeGroupRequest{GroupId: id})
			return err
		}
	}

	r.addNodeAdminCases()
	r.addPartitionMoveCases()
	r.addCase("AdminService.DescribeGroup", reason.UnknownGroup, group(99))
	r.addCase("AdminService.DescribeGroup", reason.InvalidArgument, group(0))
}

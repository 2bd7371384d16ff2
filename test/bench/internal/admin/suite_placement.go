package admin

import (
	"context"
	"fmt"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

const missedRecords = 250 // per partition, while a follower is down

// placementSuite changes where replicas and leaders are. Its later cases move leaders.
var placementSuite = suite{
	name: "placement", unit: "partitions, in topics of 10", smallSize: 40,
	grow: func(ctx context.Context, f *fixture, _ int) error {
		return f.growTopics(ctx, "placed", f.topicCount(), partitionsPerTopic, 1)
	},
	cases: []benchCase{
		{name: "rpc.MovePartition/same-nodes", isFlat: true, peer: writeFloor, plan: func(f *fixture) operation {
			return f.pinOp().withCleanup(f.unpinOp().do)
		}},
		{name: "rpc.UnpinPartitions", isFlat: true, peer: writeFloor, plan: func(f *fixture) operation {
			return f.unpinOp().withSetup(f.pinOp().do)
		}},
		{name: "rpc.EraseDeletedData", peer: floor("floor.write-all"), plan: func(f *fixture) operation {
			return listRPCOp(f.rpc().EraseDeletedData, &multiraftv1.EraseDeletedDataRequest{},
				(*multiraftv1.EraseDeletedDataResponse).GetNodeIds, len(f.Brokers))
		}},
		{name: "rpc.TransferLeader", isFlat: true, peer: writeFloor, plan: transferLeader},
		{name: "rpc.DrainNode/start", peer: writeFloor, plan: func(f *fixture) operation {
			node := uint64(f.entryNode)
			return rpcOp(f.rpc().DrainNode, &multiraftv1.DrainNodeRequest{NodeId: node}).
				withCleanup(rpcOp(f.rpc().DrainNode, &multiraftv1.DrainNodeRequest{NodeId: node, Cancel: true}).do)
		}},
		{name: "rpc.DemoteNode/start", isFlat: true, peer: writeFloor, plan: func(f *fixture) operation {
			node := uint64(f.entryNode)
			return rpcOp(f.rpc().DemoteNode, &multiraftv1.DemoteNodeRequest{NodeId: node}).
				withCleanup(rpcOp(f.rpc().DemoteNode, &multiraftv1.DemoteNodeRequest{NodeId: node, Cancel: true}).do)
		}},
		{name: "floor.write-all", isFloor: true, plan: func(f *fixture) operation { return f.writeMissedRecordsOp() }},
		{name: "node.catch-up", peer: floor("floor.write-all"), plan: catchUp},
	},
}

func (f *fixture) pinOp() operation {
	nodes := generate(len(f.Brokers), func(i int) uint64 { return uint64(i + 1) })
	return inspectedRPCOp(f.rpc().MovePartition, &multiraftv1.MovePartitionRequest{Topic: f.topics[0], Nodes: nodes},
		func(r *multiraftv1.MovePartitionResponse) error {
			return require(r.GetPinned(), "a pinned partition", r)
		})
}

func (f *fixture) unpinOp() operation {
	return inspectedRPCOp(f.rpc().UnpinPartitions, &multiraftv1.UnpinPartitionsRequest{Topic: f.topics[0]},
		func(r *multiraftv1.UnpinPartitionsResponse) error {
			return checkCount("partitions", int(r.GetUnpinned()), 1)
		})
}

func transferLeader(f *fixture) operation {
	request := &multiraftv1.TransferLeaderRequest{Topic: f.topics[0]}
	chooseFollower := func(ctx context.Context) error {
		topic, err := f.describeLinearizably(ctx, request.GetTopic())
		if err == nil {
			request.NodeId = topic.GetPartitions()[0].GetLeader()%uint64(len(f.Brokers)) + 1
		}
		return err
	}

	return inspectedRPCOp(f.rpc().TransferLeader, request, func(r *multiraftv1.TransferLeaderResponse) error {
		return require(r.GetLeader() == request.GetNodeId(), fmt.Sprint("leader ", request.GetNodeId()), r)
	}).withSetup(chooseFollower)
}

// writeMissedRecordsOp retries, because leaders move after a node has stopped or started.
func (f *fixture) writeMissedRecordsOp() operation {
	return operation{run: f.fill(f.topics, partitionsPerTopic, missedRecords)}
}

// catchUp times a node from its start until all its replicas have the records that it missed.
func catchUp(f *fixture) operation {
	node := f.entryNode%len(f.Brokers) + 1
	ends := make(map[uint64]int64) // by Raft group

	stop := func(context.Context) error {
		code, err := f.Nodes.Stop(node)
		if err != nil {
			return err
		}
		return require(code == 0, "the exit code 0", code)
	}
	findEnds := func(ctx context.Context) error {
		for _, name := range f.topics {
			topic, err := f.describeLinearizably(ctx, name)
			if err != nil {
				return err
			}
			for _, p := range topic.GetPartitions() {
				ends[p.GetGroupId()] = p.GetHighWatermark()
			}
		}
		return nil
	}
	start := func(context.Context) error { return f.Nodes.Start(node) }
	hasCaughtUp := inspectedRPCOp(f.rpcByNode[node-1].NodeStatus, &multiraftv1.NodeStatusRequest{},
		func(r *multiraftv1.NodeStatusResponse) error {
			var current int
			for _, replica := range r.GetReplicas() {
				if end, ok := ends[replica.GetGroupId()]; ok && replica.GetHighWatermark() >= end {
					current++
				}
			}
			return checkCount("replicas without lag", current, f.partitionCount())
		})

	return operation{
		before: sequence(stop, f.writeMissedRecordsOp().do, findEnds),
		run:    sequence(start, eventually(hasCaughtUp.do)),
		after:  f.WaitHealthy,
	}
}

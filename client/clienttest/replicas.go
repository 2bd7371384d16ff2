package clienttest

import (
	"context"
	"slices"

	"google.golang.org/grpc/codes"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// SetRack puts a node in a rack. A read that names the rack is then redirected to that node, if the
// node is running and has a replica of the partition.
func (c *Cluster) SetRack(id uint64, rack string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.nodes[id-1].rack = rack
}

func (c *Cluster) nodeAddress(n *node) *multiraftv1.NodeAddress {
	return &multiraftv1.NodeAddress{NodeId: n.id, ClientAddr: n.addr, Rack: n.rack}
}

// redirectTarget chooses a replica of p in the client's rack, to which a read is redirected. self
// is the ID of the node that received the read. The result is nil if that node should serve the
// read itself.
func (c *Cluster) redirectTarget(p *partition, self uint64, rack string) *multiraftv1.NodeAddress {
	if rack == "" || c.nodes[self-1].rack == rack {
		return nil
	}

	for _, n := range c.nodes {
		if n.rack == rack && n.server != nil && slices.Contains(c.nodes.replicaNodeIDs(p), n.id) {
			return c.nodeAddress(n)
		}
	}
	return nil
}

// MovePartition reassigns a partition's replicas and completes immediately. Like multiraftd, it
// accepts a move that reduces the number of replicas.
func (s *adminService) MovePartition(
	_ context.Context, req *multiraftv1.MovePartitionRequest,
) (*multiraftv1.MovePartitionResponse, error) {
	s.cluster.mu.Lock()
	defer s.cluster.mu.Unlock()

	t := s.cluster.topics[req.GetTopic()]
	if t == nil || int(req.GetPartition()) >= len(t.partitions) {
		return nil, toStatusError(newAppendError(codes.NotFound, "UNKNOWN_TOPIC", "no such partition", 0))
	}

	p := t.partitions[req.GetPartition()]
	if len(req.GetNodes()) > 0 {
		p.replicaNodeIDs = req.GetNodes()
		p.reassignmentCount++
	}

	return &multiraftv1.MovePartitionResponse{
		TargetId: p.reassignmentCount,
		Done:     true,
		Voters:   s.cluster.nodes.replicaNodeIDs(p),
	}, nil
}

// TransferLeader changes a partition's leader and completes immediately.
func (s *adminService) TransferLeader(
	_ context.Context, req *multiraftv1.TransferLeaderRequest,
) (*multiraftv1.TransferLeaderResponse, error) {
	s.cluster.mu.Lock()
	defer s.cluster.mu.Unlock()
	t := s.cluster.topics[req.GetTopic()]
	if t == nil || int(req.GetPartition()) >= len(t.partitions) {
		return nil, toStatusError(newAppendError(codes.NotFound, "UNKNOWN_TOPIC", "no such partition", 0))
	}
	t.partitions[req.GetPartition()].leaderNodeID = req.GetNodeId()
	return &multiraftv1.TransferLeaderResponse{Leader: req.GetNodeId()}, nil
}

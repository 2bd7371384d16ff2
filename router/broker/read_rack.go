package broker

import (
	"time"

	"github.com/multiraftd/multiraftd/actors"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/broker/request"
)

// isRackAware reports whether the client has specified its rack.
func (r *readCursor) isRackAware() bool { return r.clientRack != "" }

// buildRedirect returns the response that sends the client to a nearer replica, or nil if this node
// should continue the read.
//
// The redirect may name this node. That happens if this node is the nearest but the client reads
// through another node. Connecting directly then saves the client a hop.
func (r *readCursor) buildRedirect() *multiraftv1.ReadResponse {
	if !r.isRackAware() || time.Now().Before(r.redirectNotBefore) {
		return nil
	}

	b := r.reader.deps.Backend
	n := nearestReplicaNode(b.Node(), r.replica.Status.Load(), r.clientRack, func(id raftcore.NodeID) *metav1.Node {
		return lookupHealthyNode(b, id)
	})
	if n.GetClientAddr() == "" ||
		raftcore.NodeID(n.GetNodeId()) == b.Node() && request.OriginFromContext(r.ctx).ForwardedHops == 0 {
		return nil
	}

	return &multiraftv1.ReadResponse{NextOffset: int64(r.nextOffset), EndOffset: int64(r.endOffset),
		Redirect: &multiraftv1.NodeAddress{NodeId: n.GetNodeId(), ClientAddr: n.GetClientAddr(), Rack: n.GetRack()}}
}

// nearestReplicaNode returns the node that should serve a client in the given rack. It chooses the
// first of these that is available, and returns nil if none is:
//  1. This node (self), if it is in that rack.
//  2. An in-sync follower in that rack. Only a leader makes this choice, because a follower does
//     not know which other followers are in sync.
//  3. The leader.
//
// st is the status of this node's replica. liveNode returns nil for a node that must not receive
// clients.
func nearestReplicaNode(
	self raftcore.NodeID, st *actors.Status, rack string, liveNode func(raftcore.NodeID) *metav1.Node,
) *metav1.Node {
	if n := liveNode(self); n.GetRack() == rack {
		return n
	}
	if followers := followersInRack(st, rack, liveNode); len(followers) > 0 {
		return followers[0]
	}
	return liveNode(st.Leader)
}

// checkFollowerInSync returns an error if the client has specified its rack and the local replica
// is a follower that is out of sync. A read calls it before waiting for new records, because
// waiting on such a follower would make the partition look idle. Reading the records that the
// follower already has needs no check, because they are committed.
func (r *readCursor) checkFollowerInSync() error {
	if !r.isRackAware() {
		return nil
	}

	b := r.reader.deps.Backend
	st := r.replica.Status.Load()
	if st.Leader == b.Node() || r.replica.ServesFollowerReads() {
		return nil
	}
	return request.NotLeader(st.Leader, st.Term, b.Table().Meta)
}

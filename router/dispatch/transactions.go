package dispatch

import (
	"github.com/asynkron/protoactor-go/actor"
	"google.golang.org/protobuf/proto"

	"github.com/multiraftd/multiraftd/actors"
	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/transaction"
)

// transactionMessageRouter routes the messages between transaction coordinators and the other Raft
// groups that take part in their transactions. Its methods run on the replicas' goroutines, so they
// read only the immutable state that the Router publishes.
type transactionMessageRouter struct {
	cfg  *Config
	root *actor.RootContext
}

// Send implements transaction.Cluster. A retry goes to every replica of the destination Raft group,
// because this node may not have learned of a new leader.
func (c transactionMessageRouter) Send(to raftcore.GroupID, m *coordinatorv1.TransactionMessage, isRetry bool) {
	if leader := c.cfg.Tables.Leader(to).Node; leader != 0 && !isRetry {
		c.Respond(transaction.Address{Node: leader, Group: to}, m)
		return
	}
	g, _ := c.cfg.Tables.Load().Meta.Group(to) // an unknown Raft group has no replicas
	for _, replica := range g.Placed() {
		c.Respond(transaction.Address{Node: replica.Node, Group: to}, m)
	}
}

// Respond implements transaction.Cluster. It serializes the message even if the destination is on
// this node, so that two replicas never share memory.
func (c transactionMessageRouter) Respond(to transaction.Address, m *coordinatorv1.TransactionMessage) {
	encoded, err := proto.Marshal(m)
	if err != nil {
		c.cfg.Replica.Logger.Error("cannot encode a transaction message", "group", m.GetFromGroup(), "err", err)
		return
	}

	e := &raftv1.Envelope{
		GroupId: uint64(to.Group),
		Type:    raftv1.MessageType_MESSAGE_TYPE_TRANSACTION,
		Context: encoded,
	}

	if to.Node == c.cfg.Replica.Node {
		c.deliver(to.Node, e)
		return
	}
	c.cfg.Sender.Send(to.Node, e)
}

// deliver passes a transaction message to the local replica of the destination Raft group, if that
// replica is the leader. Otherwise it drops the message. A follower could not handle it, and would
// be woken needlessly if it is quiesced.
func (c transactionMessageRouter) deliver(from raftcore.NodeID, e *raftv1.Envelope) {
	h, ok := c.cfg.Tables.Load().Replica(raftcore.GroupID(e.GetGroupId()))
	if !ok || h.Status.Load().Summarize().Leads == 0 {
		return
	}

	m := new(coordinatorv1.TransactionMessage)
	if err := proto.Unmarshal(e.GetContext(), m); err != nil {
		c.cfg.Replica.Core.Refuse(raftcore.ReasonInvalidContext)
		return
	}

	c.root.Send(h.PID, &actors.TransactionMessage{
		From:    transaction.Address{Node: from, Group: raftcore.GroupID(m.GetFromGroup())},
		Message: m,
	})
}

// CoordinatorOf implements transaction.Cluster.
func (c transactionMessageRouter) CoordinatorOf(id string) (raftcore.GroupID, bool) {
	meta := c.cfg.Tables.Load().Meta
	p, ok := meta.CoordinatorOf(id)
	if !ok {
		return 0, false
	}
	return raftcore.GroupID(meta.Coordinators().GetPartitions()[p].GetGroupId()), true
}

// GroupStatus implements transaction.Cluster. It reports whether Raft group g is running, suspended
// or deleted.
//
// An ID that the local metadata has not allocated yet counts as running. IDs are allocated in order
// and never reused, so that Raft group must be newer than the local metadata, and is not a deleted
// one.
func (c transactionMessageRouter) GroupStatus(g raftcore.GroupID) transaction.GroupStatus {
	meta := c.cfg.Tables.Load().Meta
	switch _, _, exists := meta.Partition(g); {
	case exists || g >= meta.Allocators().Group:
		return transaction.GroupRunning
	case meta.Waits(g):
		return transaction.GroupSoftDeleted
	}
	return transaction.GroupDeleted
}

// MayReplace implements transaction.Cluster. The metadata has no name for a topic that is deleted
// permanently or is too new, so any later Raft group may then be the replacement.
func (c transactionMessageRouter) MayReplace(g, old raftcore.GroupID) bool {
	status := c.GroupStatus(old)
	if status == transaction.GroupRunning {
		return false
	}

	meta := c.cfg.Tables.Load().Meta
	topic, partition, exists := meta.Partition(g)
	if status == transaction.GroupDeleted || !exists {
		return g > old
	}

	for _, deleted := range meta.DeletedNamed(topic.GetName()) {
		partitions := deleted.GetTopic().GetPartitions()
		if int(partition) < len(partitions) && partitions[partition].GetGroupId() == uint64(old) {
			return true
		}
	}

	return false
}

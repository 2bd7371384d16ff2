package recovery

import (
	"errors"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/coordinator"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// ErrNothing says that no group needs a recovery.
var ErrNothing = errors.New("no recovery is needed: every Raft group still has a majority of its replicas, so no data is lost; start the nodes normally")

// Put adds to b all that the plan wants on one node: commit it synced, as one. peers are where the other nodes are that are left, as a
// bootstrap set is typed, and now is the time, in milliseconds since 1970.
func (p *Plan) Put(kv store.KV, self store.Node, peers string, now int64, b *store.Batch) error {
	if len(p.Groups) == 0 {
		return ErrNothing
	}
	if !slices.ContainsFunc(p.Left, func(n Node) bool { return n.ID == self.NodeID }) {
		return fmt.Errorf("%w: node %d", ErrStranger, self.NodeID)
	}
	for i := range p.Groups {
		g := &p.Groups[i]
		var err error
		switch {
		case g.Node == self.NodeID && g.Empty:
			p.putEmpty(g, b)
		case g.Node == self.NodeID:
			err = p.putAlone(kv, g, now, b)
		case g.Group == raftcore.MetadataGroup: // each node is a member of it, under its own id
			store.PutRejoin(b, g.Group, raftcore.ReplicaID(self.NodeID))
		}
		if err != nil {
			return fmt.Errorf("%s: %w", &g.Partition, err)
		}
	}
	self.Recovery, self.Contacts = uint64(p.Number), peers
	self.Format = uint32(max(self.Version(), raftcore.FeatureRecovery.Version()))
	store.PutNode(b, self)
	b.Require(raftcore.FeatureRecovery.Version())
	return nil
}

// putEmpty gives birth to a group of which nothing is left.
func (p *Plan) putEmpty(g *Decision, b *store.Batch) {
	birth := store.Birth{Group: g.Group, Replica: g.Replica, Members: map[raftcore.ReplicaID]raftcore.NodeID{g.Replica: g.Node}}
	if g.Topic == 0 {
		birth.Machine = coordinator.PutBirth
	} else if g.End > 0 {
		birth.Machine = func(b *store.Batch, prefix []byte) { partition.PutBirth(b, prefix, g.End) }
	}
	store.PutTombstone(b, g.Group, g.Replica) // of whatever was here: a replica that is damaged, or was deleted
	store.DropMark(b, g.Group)
	store.PutBirthIn(b, birth, p.Term)
}

func (p *Plan) putAlone(kv store.KV, g *Decision, now int64, b *store.Batch) error {
	log, err := store.OpenLog(kv, g.Group, 0)
	if err != nil {
		return err
	}
	entry := raftcore.Entry{Time: now, Version: max(raftcore.FeatureRecovery.Version(), log.State().Version)}
	if g.Group == raftcore.MetadataGroup {
		entry.Payloads = encode(metadata.Raising(raftcore.FeatureRecovery.Version(), p.Cluster), p.command())
	} else if g.Topic == 0 {
		entry.Payloads = p.takenBack(g.Group)
	}
	var last []byte
	if len(entry.Payloads) > 0 {
		last = entry.AppendTo(nil)
	}
	return log.PutAlone(b, g.Node, p.Term, last)
}

// command tells the metadata group what has become of the others.
func (p *Plan) command() *metav1.Command {
	c := &metav1.Recover{Recovery: uint64(p.Number), Voter: uint64(p.Voter)}
	for _, n := range p.Lost {
		c.Lost = append(c.Lost, uint64(n.ID))
	}
	for i := range p.Groups {
		g := &p.Groups[i]
		if g.Group == raftcore.MetadataGroup {
			continue
		}
		r := &metav1.Recovered{GroupId: uint64(g.Group), Replica: &metav1.Replica{ReplicaId: uint64(g.Replica), NodeId: uint64(g.Node)}}
		if g.Topic != 0 {
			r.Cut = &metav1.Cut{Recovery: uint64(p.Number), Sure: int64(g.Sure), End: int64(g.End), Proven: int64(g.Proven)}
		}
		c.Groups = append(c.Groups, r)
	}
	return &metav1.Command{Command: &metav1.Command_Recover{Recover: c}}
}

// takenBack are the commits by which a coordinator takes positions back.
func (p *Plan) takenBack(g raftcore.GroupID) (payloads [][]byte) {
	i, _ := slices.BinarySearchFunc(p.Back, g, func(b Back, g raftcore.GroupID) int { return int(int64(b.Coordinator) - int64(g)) })
	for ; i < len(p.Back) && p.Back[i].Coordinator == g; i++ {
		back := &p.Back[i]
		payloads = append(payloads, encode(&coordinatorv1.Command{Command: &coordinatorv1.Command_Commit{Commit: &coordinatorv1.Commit{
			Group: back.Consumers, Offsets: []*coordinatorv1.Committed{{TopicId: back.Partition.Topic, Partition: back.Partition.Number,
				Offset: int64(back.To), LeaderEpoch: -1, Metadata: back.Note}}}}})...)
	}
	return payloads
}

// encode marshals commands. That fails only for strings that are not UTF-8, and all of them came out of such messages.
func encode[M proto.Message](commands ...M) (payloads [][]byte) {
	for _, c := range commands {
		payload, err := proto.Marshal(c)
		if err != nil {
			panic(fmt.Sprintf("recovery: a command cannot be encoded: %v", err))
		}
		payloads = append(payloads, payload)
	}
	return payloads
}

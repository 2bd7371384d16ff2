package recovery

import (
	"errors"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/multiraftd/multiraftd/internal/lineage"
	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/coordinator"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// ErrRecoveryNotNeeded means that no Raft group needs recovery.
var ErrRecoveryNotNeeded = errors.New("no recovery is needed: every Raft group still has a majority of its replicas; " +
	"start the nodes normally")

// AddWritesToBatch adds to b the writes that apply the recovery plan to this node's store. The
// caller must commit b atomically and with an fsync.
//
// peers lists the addresses of the other surviving nodes, in the format of a bootstrap list.
// nowMillis is the current Unix time.
func (p *Plan) AddWritesToBatch(kv store.KV, self store.Node, peers string, nowMillis int64, b *store.Batch) error {
	if len(p.GroupRecoveries) == 0 {
		return ErrRecoveryNotNeeded
	}
	if !slices.ContainsFunc(p.SurvivingNodes, func(n Node) bool { return n.ID == self.NodeID }) {
		return fmt.Errorf("%w: node %d", ErrNotMember, self.NodeID)
	}

	for i := range p.GroupRecoveries {
		g := &p.GroupRecoveries[i]

		// The recovered log may have other entries at the indexes that a partial copy holds.
		err := store.DropPartialCopy(kv, b, g.Group)
		switch {
		case err != nil:
		case g.SoleVoterNode == self.NodeID && g.RecreateEmpty:
			p.recreateEmptyGroup(g, b)
		case g.SoleVoterNode == self.NodeID:
			err = p.makeReplicaSoleVoter(kv, g, nowMillis, b)
		// In the metadata Raft group, every node except the sole voter rejoins with an empty
		// replica. A metadata replica's ID equals its node's ID.
		case g.Group == raftcore.MetadataGroup:
			store.ResetReplicaToJoining(b, g.Group, raftcore.ReplicaID(self.NodeID))
		}

		if err != nil {
			return fmt.Errorf("%s: %w", &g.Partition, err)
		}
	}

	p.deleteDiscardedReplicas(self, b)
	p.skipForgottenStarts(&self)
	self.Recovery = uint64(p.RecoveryNumber)
	self.Contacts = peers
	self.Format = uint32(max(self.Version(), raftcore.OldestRunningVersion))
	store.PutNodeRecord(b, self)
	b.Require(raftcore.OldestRunningVersion)
	return nil
}

// startsToSkip is far more than the number of starts that peers compare.
const startsToSkip = 16 * lineage.EarlierMax

// skipForgottenStarts raises the node's start counter after a lost tail or an undone recovery. A peer that knows of
// a start which the node has forgotten would reject the node as an old copy.
func (p *Plan) skipForgottenStarts(self *store.Node) {
	if p.undoneCount > 0 || slices.ContainsFunc(p.NodesWithLostTail, func(n Node) bool { return n.ID == self.NodeID }) {
		self.SetStart(lineage.Start{Number: self.Start + (1+p.undoneCount)*startsToSkip})
	}
}

// recreateEmptyGroup recreates a Raft group that has no surviving replica.
func (p *Plan) recreateEmptyGroup(g *GroupRecovery, b *store.Batch) {
	birth := store.Birth{
		Group:   g.Group,
		Replica: g.SoleVoterReplica,
		Members: map[raftcore.ReplicaID]raftcore.NodeID{g.SoleVoterReplica: g.SoleVoterNode},
	}

	if g.TopicID == 0 {
		birth.InitStateMachine = coordinator.PutInitialState
	} else if g.EndOffsetAfterRecovery > 0 {
		birth.InitStateMachine = func(b *store.Batch, prefix []byte) {
			partition.PutInitialState(b, prefix, g.EndOffsetAfterRecovery)
		}
	}

	// Discard any corrupt or deleted replica of this Raft group that the node still has.
	// PutTombstone deletes that replica's data.
	store.PutTombstone(b, g.Group, g.SoleVoterReplica)
	store.DeleteCorruptMark(b, g.Group)
	store.PutBirthInTerm(b, birth, p.NewTerm)
}

func (p *Plan) makeReplicaSoleVoter(kv store.KV, g *GroupRecovery, nowMillis int64, b *store.Batch) error {
	log, err := store.OpenLog(kv, g.Group, 0)
	if err != nil {
		return err
	}

	entry := raftcore.Entry{
		Time:    nowMillis,
		Version: max(raftcore.OldestRunningVersion, log.AppliedState().ClusterVersion),
	}

	if g.Group == raftcore.MetadataGroup {
		entry.Payloads = marshalCommands(p.metadataCommands()...)
	} else if g.TopicID == 0 {
		entry.Payloads = p.offsetResetCommands(g.Group)
		if g.transactionAbortCommand != nil {
			entry.Payloads = append(entry.Payloads, marshalCommands(&coordinatorv1.Command{
				Command: &coordinatorv1.Command_RecoverTransactions{RecoverTransactions: g.transactionAbortCommand},
			})...)
		}
	}

	var finalEntryData []byte
	if len(entry.Payloads) > 0 {
		finalEntryData = entry.AppendTo(nil)
	}
	return log.ForceSoleVoter(b, g.SoleVoterNode, p.NewTerm, finalEntryData)
}

func (p *Plan) metadataCommands() []*metav1.Command {
	all := []*metav1.Command{metadata.NewRaiseVersionCommand(raftcore.OldestRunningVersion, p.ClusterID)}
	for range p.undoneCount {
		// Each Recover command skips one range of IDs.
		skipIDs := &metav1.Recover{Recovery: uint64(p.RecoveryNumber), Voter: uint64(p.SoleMetadataVoter)}
		all = append(all, &metav1.Command{Command: &metav1.Command_Recover{Recover: skipIDs}})
	}
	return append(all, p.newRecoverCommand())
}

// newRecoverCommand returns the metadata command that records the lost nodes and the recovered Raft
// groups.
func (p *Plan) newRecoverCommand() *metav1.Command {
	c := &metav1.Recover{Recovery: uint64(p.RecoveryNumber), Voter: uint64(p.SoleMetadataVoter)}
	for _, n := range p.DeclaredLostNodes {
		c.Lost = append(c.Lost, uint64(n.ID))
	}

	for i := range p.GroupRecoveries {
		g := &p.GroupRecoveries[i]
		if g.Group == raftcore.MetadataGroup {
			continue
		}

		r := &metav1.Recovered{
			GroupId: uint64(g.Group),
			Replica: &metav1.Replica{ReplicaId: uint64(g.SoleVoterReplica), NodeId: uint64(g.SoleVoterNode)},
		}

		if g.TopicID != 0 {
			r.Cut = &metav1.Cut{
				Recovery: uint64(p.RecoveryNumber),
				Sure:     int64(g.SurvivingEndOffset),
				End:      int64(g.EndOffsetAfterRecovery),
				Proven:   int64(g.EndOffsetBeforeLoss),
			}
			r.Cut.FirstAborted = g.firstAbortedOffset
		}

		if g.IsDeleted {
			c.DeletedGroups = append(c.DeletedGroups, r)
		} else {
			c.Groups = append(c.Groups, r)
		}
	}

	return &metav1.Command{Command: &metav1.Command_Recover{Recover: c}}
}

// offsetResetCommands returns the encoded commands that reset the committed consumer offsets stored
// by the coordinator with Raft group ID g.
func (p *Plan) offsetResetCommands(g raftcore.GroupID) (payloads [][]byte) {
	i, _ := slices.BinarySearchFunc(p.ConsumerOffsetResets, g, func(b OffsetReset, g raftcore.GroupID) int {
		return int(int64(b.CoordinatorRaftGroup) - int64(g))
	})
	for ; i < len(p.ConsumerOffsetResets) && p.ConsumerOffsetResets[i].CoordinatorRaftGroup == g; i++ {
		back := &p.ConsumerOffsetResets[i]
		commit := &coordinatorv1.Commit{
			Group: back.ConsumerGroup,
			Offsets: []*coordinatorv1.Committed{{
				TopicId:     back.Partition.TopicID,
				Partition:   back.Partition.PartitionIndex,
				Offset:      int64(back.NewOffset),
				LeaderEpoch: -1,
				Metadata:    back.OffsetMetadata,
				Copied:      back.IsCopied,
			}},
		}

		command := &coordinatorv1.Command{Command: &coordinatorv1.Command_Commit{Commit: commit}}
		if w := back.PendingTxnProducer; w != nil {
			// The offset belongs to an open transaction, which may still abort, so reset it within
			// that transaction.
			command.Command = &coordinatorv1.Command_TransactionalCommit{
				TransactionalCommit: &coordinatorv1.TransactionalCommit{
					Producer: &coordinatorv1.ProducerIdentity{Id: w.ID, Epoch: w.Epoch}, Commit: commit},
			}
		}

		payloads = append(payloads, marshalCommands(command)...)
	}
	return payloads
}

// marshalCommands encodes commands as Raft entry payloads. Marshaling fails only for invalid UTF-8,
// which cannot occur because all strings were decoded from protobuf messages.
func marshalCommands[M proto.Message](commands ...M) (payloads [][]byte) {
	for _, c := range commands {
		payload, err := proto.Marshal(c)
		if err != nil {
			panic(fmt.Sprintf("recovery: a command cannot be encoded: %v", err))
		}
		payloads = append(payloads, payload)
	}
	return payloads
}

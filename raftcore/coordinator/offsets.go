package coordinator

import (
	"cmp"
	"errors"
	"maps"
	"slices"

	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
)

func (r *OffsetCommitRequest) serveOnCoordinator(c *Coordinator) {
	offsets, err := c.selectOffsetsToCommit(r)
	if err != nil || len(offsets) == 0 {
		r.Reply(err)
		return
	}

	commit := &coordinatorv1.Commit{Group: r.Group, Offsets: offsets, Sender: r.sender()}
	if commit.GetSender() == coordinatorv1.CommitSender_COMMIT_SENDER_NON_MEMBER &&
		len(*r.KafkaClientID) <= nonMemberIDBytesMax {
		commit.NonMember = &coordinatorv1.NonMember{ClientId: *r.KafkaClientID, Host: r.Host}
	}

	command := &coordinatorv1.Command{Command: &coordinatorv1.Command_Commit{Commit: commit}}
	if r.Producer != nil {
		command.Command = &coordinatorv1.Command_TransactionalCommit{
			TransactionalCommit: &coordinatorv1.TransactionalCommit{Producer: r.Producer.Proto(), Commit: commit},
		}
	}
	c.proposeCommit(r.Group, offsets, command, r.Reply)
}

// selectOffsetsToCommit returns the offsets of r that may be stored, or an error if the whole
// commit fails.
func (c *Coordinator) selectOffsetsToCommit(r *OffsetCommitRequest) ([]*coordinatorv1.Committed, error) {
	if !isValidGroupID(r.Group) {
		return nil, ErrInvalidGroupID
	}

	if c.isFencedCommit(r) {
		return nil, ErrUnknownMember
	}

	// Check that the sender is a current member. Skip the check for a transactional commit without
	// a member ID, which producers before Kafka 2.5 send. Such producers are fenced by their
	// transactional ID alone.
	var g *serverAssignedGroup

	if r.Producer == nil || !r.isFromNonMember() {
		if err := c.validateOffsetCommitSender(r); err != nil {
			return nil, err
		}
		if c.precedesReset(r) {
			// The commit counts as one that the reset has overwritten. An error would make the member rejoin,
			// and that rebalance could end a replay early. A transaction must fail, because it has output.
			if r.Producer != nil {
				return nil, ErrOldGeneration
			}
			return nil, nil
		}
		g = c.serverAssignedGroups[r.Group]
	}

	refusal := c.admitOffsets(r.Group, r.User, r.Offsets)
	accepted := make([]*coordinatorv1.Committed, 0, len(r.Offsets))
	for i, o := range r.Offsets {
		var err error
		if len(o.GetMetadata()) > OffsetMetadataBytesMax {
			err = ErrOffsetMetadataTooLarge
		} else if refusal != nil && c.needsRoom(r.Group, o) {
			err = refusal
		} else if g != nil && len(g.members) > 0 {
			err = g.validatePartitionCommit(g.members[r.MemberID], r.Generation, partitionOf(o))
		}

		switch {
		case err == nil:
			accepted = append(accepted, o)
		case r.OnOffsetRejected == nil:
			return nil, err
		default:
			r.OnOffsetRejected(i, err)
		}
	}

	return accepted, nil
}

func (r *OffsetCommitRequest) isFromNonMember() bool {
	return r.Generation < 0 && r.MemberID == "" && r.InstanceID == ""
}

func (r *OffsetCommitRequest) sender() coordinatorv1.CommitSender {
	switch {
	case r.Generation < 0 && r.Producer != nil:
		return coordinatorv1.CommitSender_COMMIT_SENDER_NON_MEMBER_PRODUCER
	case r.Generation < 0 && r.KafkaClientID != nil:
		return coordinatorv1.CommitSender_COMMIT_SENDER_NON_MEMBER
	}
	return coordinatorv1.CommitSender_COMMIT_SENDER_UNSPECIFIED
}

// validateOffsetCommitSender checks that the sender may commit offsets for the consumer group. A
// non-member may commit only while the consumer group is empty.
func (c *Coordinator) validateOffsetCommitSender(r *OffsetCommitRequest) error {
	if b := c.serverAssignedGroups[r.Group]; b != nil {
		return b.validateOffsetCommitSender(r)
	}

	g := c.classicGroups[r.Group]
	switch {
	case r.Generation < 0 && (g == nil || g.state == Empty):
		return nil
	case g == nil && c.stateMachine.groups[r.Group] == nil:
		// The consumer group does not exist. Kafka returns an "unknown group" error here, but only
		// ErrOldGeneration makes a classic consumer rejoin.
		return ErrOldGeneration
	case r.isFromNonMember():
		return ErrUnknownMember
	}

	_, m, err := c.findMemberInGeneration(r.Group, r.Generation, r.MemberID, r.InstanceID)
	if err != nil {
		return err
	}

	// During a rebalance, a member must not commit until it has its new assignment. A transactional
	// commit is allowed anyway: it is sent by a producer, and producers cannot handle
	// ErrRebalancing.
	g.renewSession(m)
	if g.state == CompletingRebalance && r.Producer == nil {
		return ErrRebalancing
	}
	return nil
}

// validateOffsetCommitSender checks that the sender may commit offsets for a KIP-848 consumer
// group. A commit with an old member epoch is allowed only if that epoch is still valid for every
// partition in the commit. As in Kafka, one invalid partition fails the whole commit.
func (g *serverAssignedGroup) validateOffsetCommitSender(r *OffsetCommitRequest) error {
	if len(g.members) == 0 && r.Generation < 0 {
		return nil
	}

	// Pass no instance ID, so that the lookup cannot fail with FENCED_INSTANCE_ID. KIP-848 clients
	// do not expect that error for an offset commit.
	m, err := g.findMember(r.MemberID, "")
	if err != nil {
		return err
	}
	if m.GetClassic() != nil {
		g.renewSession(m)
	}

	invalid := func(o *coordinatorv1.Committed) bool {
		return g.validatePartitionCommit(m, r.Generation, partitionOf(o)) != nil
	}
	if r.Generation <= 0 || r.Generation > m.epoch || m.GetHasStalePositions() ||
		r.Generation < m.epoch && slices.ContainsFunc(r.Offsets, invalid) {
		return m.staleCommitError()
	}
	return nil
}

// validatePartitionCommit checks that m may commit an offset for p with the given member epoch. A
// member may commit for:
//
//   - partitions that it has held since that epoch, even if the epoch is old;
//   - partitions that no member holds or is about to be assigned, if the epoch is current.
//
// A delayed commit thus cannot overwrite a newer one by the same member or the next owner.
func (g *serverAssignedGroup) validatePartitionCommit(m *serverAssignedMember, epoch int32, p Partition) error {
	owner := g.partitionOwners[p]
	if owner == m && epoch >= m.assignmentEpochByPartition[p] ||
		owner == nil && epoch == m.epoch && !g.isInAnyTargetAssignment(p) {
		return nil
	}
	return m.staleCommitError()
}

// staleCommitError returns the error for an outdated offset commit from m. Classic and KIP-848
// members expect different errors.
func (m *serverAssignedMember) staleCommitError() error {
	if m.GetClassic() != nil {
		return ErrOldGeneration
	}
	return ErrStaleEpoch
}

// isInAnyTargetAssignment reports whether p is in any member's target assignment.
func (g *serverAssignedGroup) isInAnyTargetAssignment(p Partition) bool {
	for _, m := range g.members { // at most one member matches, so order does not matter
		if m.targetAssignment.has(p) {
			return true
		}
	}
	return false
}

func (r *OffsetFetchRequest) serveOnCoordinator(c *Coordinator) {
	if g := c.serverAssignedGroups[r.Group]; g != nil && r.MemberID != "" {
		m, err := g.findMember(r.MemberID, "")
		if err == nil && r.MemberEpoch > m.epoch {
			err = ErrStaleEpoch
		}
		if err != nil {
			r.Refuse(err)
			return
		}
	}

	if g := c.serverAssignedGroups[r.Group]; g != nil && r.findStaleSender(g) != nil {
		g.enqueue(r)
		return
	}
	r.replyWithOffsets(c)
}

func (r *OffsetFetchRequest) replyWithOffsets(c *Coordinator) {
	if g := c.serverAssignedGroups[r.Group]; g != nil && g.members[r.MemberAwaitingStableOffsets] != nil {
		g.members[r.MemberAwaitingStableOffsets].withheldPartitions = c.stateMachine.pendingOffsets.partitionsOf(
			r.Group, r.Partitions)
	}

	offsets := c.positions(r.Group, r.Partitions)
	if r.RequireStable {
		for _, p := range c.stateMachine.pendingOffsets.partitionsOf(r.Group, r.Partitions) {
			if r.OnUnstableOffset == nil {
				r.Refuse(ErrUnstableOffsets)
				return
			}
			r.OnUnstableOffset(p)
		}

		pending := c.stateMachine.pendingOffsets.byGroup[r.Group]
		offsets = slices.DeleteFunc(offsets, func(o *coordinatorv1.Committed) bool {
			return pending[partitionOf(o)] != nil
		})
	}

	r.Reply(offsets, nil)
}

// ForEachCommittedOffset calls f for every committed offset, sorted by consumer group and
// partition.
func (m *StateMachine) ForEachCommittedOffset(f func(group string, o *coordinatorv1.Committed)) {
	for _, id := range slices.Sorted(maps.Keys(m.groups)) {
		for _, o := range m.committedOffsets(id, nil) {
			f(id, o)
		}
	}
}

// committedOffsets returns a consumer group's committed offsets for the wanted partitions, in the
// same order. Partitions without an offset are omitted. If wanted is nil, it returns all offsets,
// sorted by partition.
func (m *StateMachine) committedOffsets(group string, wanted []Partition) (found []*coordinatorv1.Committed) {
	g := m.groups[group]
	if g == nil {
		return nil
	}
	if wanted == nil {
		wanted = slices.SortedFunc(maps.Keys(g.offsets), comparePartitions)
	}

	for _, p := range wanted {
		if o := g.offsets[p]; o != nil {
			found = append(found, o)
		}
	}
	return found
}

func (r *DeleteOffsetsRequest) serveOnCoordinator(c *Coordinator) {
	switch {
	case c.stateMachine.groups[r.Group] != nil:
		c.deleteOffsets(r.Group, r.Partitions, r.Reply)
	case c.classicGroups[r.Group] != nil: // the group is in its first rebalance and has no offsets
		r.Reply(nil)
	default:
		r.Refuse(ErrUnknownGroup)
	}
}

func (c *Coordinator) deleteOffsets(group string, partitions []Partition, onDone func(error)) {
	f := &coordinatorv1.Forget{Group: group}
	for _, p := range partitions {
		f.Offsets = append(f.Offsets, &coordinatorv1.Committed{TopicId: p.TopicID, Partition: p.PartitionIndex})
	}
	c.proposeDeletion(f, onDone)
}

func (c *Coordinator) deleteGroup(group string, onDone func(error)) {
	c.proposeDeletion(&coordinatorv1.Forget{Group: group, Whole: true}, onDone)
}

// proposeDeletion proposes the deletion of a consumer group or of its offsets. The result is
// ErrUnknownGroup if a concurrent request has deleted the group first.
func (c *Coordinator) proposeDeletion(f *coordinatorv1.Forget, onDone func(error)) {
	existed := c.stateMachine.groups[f.GetGroup()] != nil
	c.proposeCommand(&coordinatorv1.Command{Command: &coordinatorv1.Command_Forget{Forget: f}}, func(err error) {
		// After a leader change, the command may still delete a new consumer group of this name.
		if errors.Is(err, ErrWriteNotConfirmed) && existed && c.stateMachine.groups[f.GetGroup()] == nil {
			err = ErrUnknownGroup
		}
		onDone(err)
	})
}

func comparePartitions(a, b Partition) int {
	return cmp.Or(cmp.Compare(a.TopicID, b.TopicID), cmp.Compare(a.PartitionIndex, b.PartitionIndex))
}

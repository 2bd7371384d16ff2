package coordinator

import (
	"cmp"
	"maps"
	"math"
	"slices"

	"google.golang.org/protobuf/proto"

	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// A reset stores offsets and removes all members with one command. Every client treats its removal as the loss
// of its partitions: it discards its positions, rejoins and fetches the committed offsets. A rebalance would not
// be enough, because cooperative members keep their positions, and the others commit theirs first.
//
// A commit that the leader has accepted before the reset precedes it in the log. The leader accepts none while
// the reset is in flight. Afterwards the old member IDs and epochs are invalid, and reset_fence.go stops the
// commits that do not carry them.

const (
	// ResetIDBytesMax limits the length of ResetRequest.ID.
	ResetIDBytesMax = 64
	// NonMemberIdleMillis is how long a non-member counts as running after its last commit. It is twice the
	// default auto.commit.interval.ms.
	NonMemberIdleMillis = 10_000

	resetIDsMax = 8
	// nonMemberIDBytesMax limits the client ID that is stored with a non-member's offsets.
	nonMemberIDBytesMax = 255
)

// ResetRequest replaces offsets of a consumer group, which may have members. It requires
// raftcore.FeatureRunningReset. After an error that is not a Rejection, the reset may still take effect.
type ResetRequest struct {
	Group string
	User  string // the authenticated user, or empty
	// ID must be unique. A request with the ID of a recent reset succeeds without effect.
	ID      string
	Offsets []*coordinatorv1.Committed
	// Starts holds the offsets of empty partitions. Each is stored if its partition is assigned and has no
	// offset, because the rejoining member would otherwise skip what is produced meanwhile.
	Starts    []*coordinatorv1.Committed
	NowMillis int64
	Reply     func(error)
}

// Refuse implements Request.
func (r *ResetRequest) Refuse(err error) { r.Reply(err) }

func (r *ResetRequest) serveOnCoordinator(c *Coordinator) {
	if c.stateMachine.hasAppliedReset(r.Group, r.ID) {
		r.Reply(nil)
		return
	}

	offsets, missingStart := c.withStarts(r)
	reset := &coordinatorv1.Reset{Id: r.ID, Commit: &coordinatorv1.Commit{
		Group: r.Group, Offsets: offsets, Sender: coordinatorv1.CommitSender_COMMIT_SENDER_RESET,
	}}
	reset.Fence, reset.Generation = c.fenceForMembers(r.Group)
	if err := cmp.Or(c.validateReset(r, reset), missingStart); err != nil {
		r.Refuse(err)
		return
	}

	c.resetsInFlight[r.Group] = true
	c.dropGroupFromMemory(r.Group)
	c.proposeReset(reset, r.Reply)
}

func (c *Coordinator) validateReset(r *ResetRequest, reset *coordinatorv1.Reset) error {
	isTooLarge := func(o *coordinatorv1.Committed) bool { return len(o.GetMetadata()) > OffsetMetadataBytesMax }
	switch {
	case !isValidGroupID(r.Group):
		return ErrInvalidGroupID
	case slices.ContainsFunc(r.Offsets, isTooLarge):
		return ErrOffsetMetadataTooLarge
	}

	// proposeReset would retry forever a command that cannot be stored.
	if payload, err := proto.Marshal(reset); err != nil || len(payload) > c.limits.GenerationBytes {
		return ErrLimitReached
	}

	if err := c.checkResetIsSafe(r.Group, r.NowMillis); err != nil {
		return err
	}
	return c.admitOffsets(r.Group, r.User, reset.GetCommit().GetOffsets())
}

// withStarts adds to the offsets of r the start of each assigned partition that would have no offset.
func (c *Coordinator) withStarts(r *ResetRequest) ([]*coordinatorv1.Committed, error) {
	hasOffset, starts := map[Partition]bool{}, map[Partition]*coordinatorv1.Committed{}
	for _, o := range slices.Concat(r.Offsets, c.positions(r.Group, nil)) {
		hasOffset[partitionOf(o)] = true
	}
	for _, o := range r.Starts {
		starts[partitionOf(o)] = o
	}

	offsets := slices.Clone(r.Offsets)
	for _, p := range c.assignedPartitions(r.Group) {
		_, exists := c.currentTopics().ByID(p.TopicID)
		switch {
		case !exists || hasOffset[p]:
		case starts[p] == nil:
			return offsets, errResetWithoutStart
		default:
			offsets = append(offsets, starts[p])
		}
	}
	return offsets, nil
}

// assignedPartitions returns the partitions that a consumer group's members hold, sorted.
func (c *Coordinator) assignedPartitions(group string) (all []Partition) {
	if g := c.serverAssignedGroups[group]; g != nil {
		all = slices.AppendSeq(all, maps.Keys(g.partitionOwners))
	}
	if g := c.classicGroups[group]; g != nil {
		for _, m := range g.members {
			assigned, _ := c.parseAssignment(m.Member) // an assignment in a custom format counts as empty
			all = append(all, assigned...)
		}
	}

	slices.SortFunc(all, comparePartitions)
	return slices.Compact(all)
}

// checkResetIsSafe returns an error that wraps ErrUnsafeReset if the removal of the members would not make the
// group's consumers continue correctly from new offsets.
func (c *Coordinator) checkResetIsSafe(group string, nowMillis int64) error {
	if g := c.classicGroups[group]; g != nil && len(g.members) > 0 {
		if g.protocolType != consumerProtocolType {
			return errResetOfOtherProtocol
		}
		if isKafkaStreams(g.members[0].GetProtocols()) {
			return errResetOfStreams
		}
	}

	hasCommitFrom := func(sender coordinatorv1.CommitSender, sinceMillis int64) bool {
		if g := c.stateMachine.groups[group]; g != nil {
			for _, o := range g.offsets { // any match is enough, so order does not matter
				if o.GetSender() == sender && o.GetTimeMs() > sinceMillis {
					return true
				}
			}
		}
		return false
	}

	hasMembers, idleSince := c.hasMembers(group), nowMillis-NonMemberIdleMillis
	switch {
	case hasMembers && len(c.stateMachine.pendingOffsets.byGroup[group]) > 0:
		return errResetInTransaction
	case hasMembers && hasCommitFrom(coordinatorv1.CommitSender_COMMIT_SENDER_NON_MEMBER_PRODUCER, 0):
		return errResetOfUnfencedProducer
	case !hasMembers && (hasCommitFrom(coordinatorv1.CommitSender_COMMIT_SENDER_NON_MEMBER, idleSince) ||
		hasCommitFrom(coordinatorv1.CommitSender_COMMIT_SENDER_NON_MEMBER_PRODUCER, idleSince)):
		return errResetOfNonMembers
	}
	return nil
}

// dropGroupFromMemory discards a consumer group's members without a write, and fails their waiting requests.
func (c *Coordinator) dropGroupFromMemory(id string) {
	if g := c.classicGroups[id]; g != nil {
		delete(c.classicGroups, id)
		g.transitionTo(Dead)
		for _, memberID := range slices.Sorted(maps.Keys(g.pendingMemberIDs)) {
			g.removePendingJoin(memberID)
		}
		for _, m := range slices.Clone(g.members) {
			g.removeMember(m)
		}
	}

	if g := c.serverAssignedGroups[id]; g != nil {
		delete(c.serverAssignedGroups, id)
		g.discardMembers()
		g.failQueuedRequests(ErrWriteNotConfirmed)
	}
}

// proposeReset proposes a reset until it is applied or the term ends, and reports the first result. The members
// cannot be restored after a failure, because the command may still be applied, and they would then undo it.
func (c *Coordinator) proposeReset(reset *coordinatorv1.Reset, onDone func(error)) {
	group := reset.GetCommit().GetGroup()
	command := &coordinatorv1.Command{Command: &coordinatorv1.Command_ResetOffsets{ResetOffsets: reset}}
	c.proposeCommit(group, reset.GetCommit().GetOffsets(), command, func(err error) {
		if err == nil {
			delete(c.resetsInFlight, group)
		} else {
			// The client has received the first error, and learns the outcome by repeating its request.
			c.scheduleAfter(writeRetryBackoffMillis, func() { c.proposeReset(reset, func(error) {}) })
		}
		onDone(err)
	})
}

// groupChangedBy returns the consumer group whose members or offsets r checks or changes, or "".
func groupChangedBy(r Request) string {
	switch r := r.(type) {
	case *JoinRequest:
		return r.Group
	case *SyncRequest:
		return r.Group
	case *HeartbeatRequest:
		return r.Group
	case *ConsumerHeartbeatRequest:
		return r.Group
	case *LeaveRequest:
		return r.Group
	case *OffsetCommitRequest:
		return r.Group
	case *DeleteGroupRequest:
		return r.Group
	case *DeleteOffsetsRequest:
		return r.Group
	case *ResetRequest:
		return r.Group
	}
	return ""
}

func (m *StateMachine) hasAppliedReset(group, id string) bool {
	g := m.groups[group]
	return g != nil && slices.Contains(g.resets.GetIds(), id)
}

func (m *StateMachine) applyReset(r *coordinatorv1.Reset, term uint64, now int64, b *store.Batch) bool {
	id := r.GetCommit().GetGroup()
	if m.hasAppliedReset(id, r.GetId()) {
		return true
	}

	// The next reset must still look for the consumer that assigns its own partitions.
	for _, o := range r.GetCommit().GetOffsets() {
		o.NonMember = m.committedOffset(id, partitionOf(o)).GetNonMember()
	}
	if !m.applyOffsetCommit(r.GetCommit(), now, b) {
		return false
	}

	g := m.getOrCreateGroup(id)
	if m.hasStoredMembers(id) || r.GetFence().GetAwaitedMembers() > 0 {
		for _, member := range slices.Sorted(maps.Keys(g.consumers)) {
			b.Delete(m.consumerKey(id, member))
		}
		clear(g.consumers)

		// A member that rejoins with its old ID must get an epoch that it has never had.
		g.generation = &coordinatorv1.Generation{
			Group:        id,
			Number:       max(r.GetGeneration(), g.generation.GetNumber())%math.MaxInt32 + 1,
			ProtocolType: consumerProtocolType,
			Balanced:     g.generation.GetBalanced(),
			TimeMs:       now,
			Term:         term,
			Revision:     g.generation.GetRevision() + 1,
		}
		m.trackChange(id, Partition{})
		putProtoMessage(b, m.groupKey(id), g.generation)
	}

	m.storeResetHistory(historyAfterReset(g.resets, r, now), b)
	return true
}

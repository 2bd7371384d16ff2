package coordinator

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// A consumer that a reset has removed can still commit its old position in four ways. The stored fence stops
// them, also after a leader change:
//
//   - It commits without a generation, as aiokafka does. Its client ID may not do that until the group has as
//     many members as before, or for fenceMillis.
//   - It rejoins as a new member, but keeps its partitions. Until the members are back, such a join is refused.
//   - With KIP-848, it rejoins in the background while the application still processes old records, as the Java
//     client does. The member may not commit until it has fetched offsets.
//   - It also fetches offsets in the background, as franz-go and aiokafka do. For fenceMillis, its commit has no
//     effect if it is below the reset's offset, or for another member's partition. A higher one for its own
//     partition looks like a fast replay, and is stored; the consumer replays nevertheless.

const (
	// fenceMillis is the default max.poll.interval.ms, within which an application finishes the records that it
	// has polled. A fence without an end would block other clients that have the same default client ID.
	fenceMillis = 5 * 60_000
	// fencedIDsMax limits each list of a fence that several resets have added to.
	fencedIDsMax = 10_000
)

// fenceForMembers returns the fence for a consumer group's current members, and the group's generation number.
func (c *Coordinator) fenceForMembers(group string) (fence *coordinatorv1.Fence, generation int32) {
	fence = &coordinatorv1.Fence{}
	if g := c.classicGroups[group]; g != nil {
		generation = g.generation
		for _, m := range g.members {
			fence.ClientIds = append(fence.ClientIds, m.GetClientId())
		}
	}

	if g := c.serverAssignedGroups[group]; g != nil {
		generation = g.epoch
		for _, id := range slices.Sorted(maps.Keys(g.members)) {
			fence.ClientIds = append(fence.ClientIds, g.members[id].GetClientId())
			if g.members[id].GetClassic() == nil {
				fence.MemberIds = append(fence.MemberIds, id)
			}
		}
	}

	fence.AwaitedMembers = uint32(len(fence.ClientIds))
	return fence, generation
}

// historyAfterReset returns the history that follows before, which may be nil.
//
// The members of an earlier reset may not have rejoined yet, so its fence is kept unless it has expired.
func historyAfterReset(
	before *coordinatorv1.ResetHistory, r *coordinatorv1.Reset, now int64,
) *coordinatorv1.ResetHistory {
	earlier, added := before.GetFence(), r.GetFence()
	if now-before.GetFenceTimeMs() > fenceMillis {
		earlier = nil
	}

	next := &coordinatorv1.ResetHistory{
		Group: r.GetCommit().GetGroup(),
		Ids:   latestDistinct(resetIDsMax, before.GetIds(), []string{r.GetId()}),
		Fence: &coordinatorv1.Fence{
			AwaitedMembers: max(earlier.GetAwaitedMembers(), added.GetAwaitedMembers()),
			ClientIds:      latestDistinct(fencedIDsMax, earlier.GetClientIds(), added.GetClientIds()),
			MemberIds:      latestDistinct(fencedIDsMax, earlier.GetMemberIds(), added.GetMemberIds()),
		},
		FenceTimeMs: before.GetFenceTimeMs(),
	}
	if added.GetAwaitedMembers() > 0 {
		next.FenceTimeMs = now
	}
	return next
}

// latestDistinct joins two lists, and returns the last countMax distinct values in their order.
func latestDistinct(countMax int, older, newer []string) (latest []string) {
	isTaken := map[string]bool{}
	for _, s := range slices.Backward(slices.Concat(older, newer)) {
		if !isTaken[s] && len(latest) < countMax {
			isTaken[s] = true
			latest = append(latest, s)
		}
	}

	slices.Reverse(latest)
	return latest
}

func (m *StateMachine) fenceOf(group string) *coordinatorv1.Fence {
	if g := m.groups[group]; g != nil {
		return g.resets.GetFence()
	}
	return nil
}

func (m *StateMachine) isFencedClient(group, clientID string) bool {
	return slices.Contains(m.fenceOf(group).GetClientIds(), clientID)
}

// isFencedCommit reports whether r has no generation and may come from a member that a reset has removed.
func (c *Coordinator) isFencedCommit(r *OffsetCommitRequest) bool {
	switch g := c.stateMachine.groups[r.Group]; {
	case r.Generation >= 0 || g == nil || r.NowMillis-g.resets.GetFenceTimeMs() > fenceMillis:
		return false
	case r.Producer != nil: // a producer has a client ID of its own
		return c.stateMachine.fenceOf(r.Group).GetAwaitedMembers() > 0 && !c.hasMembers(r.Group)
	}
	return r.KafkaClientID != nil && c.stateMachine.isFencedClient(r.Group, *r.KafkaClientID)
}

// precedesReset reports whether a member's commit must be for records from before a recent reset. Its other offsets
// are then as old.
func (c *Coordinator) precedesReset(r *OffsetCommitRequest) bool {
	g := c.stateMachine.groups[r.Group]
	if r.Generation < 0 || r.NowMillis == 0 || g == nil || r.NowMillis-g.resets.GetFenceTimeMs() > fenceMillis {
		return false
	}

	isBelowReset := func(o *coordinatorv1.Committed) bool {
		stored := g.offsets[partitionOf(o)]
		return stored.GetSender() == coordinatorv1.CommitSender_COMMIT_SENDER_RESET &&
			o.GetOffset() < stored.GetOffset()
	}

	// A KIP-848 group always checks the owner.
	classic := c.classicGroups[r.Group]
	return slices.ContainsFunc(r.Offsets, isBelowReset) ||
		classic != nil && c.isForOtherMember(classic, classic.memberByID(r.MemberID), r.Offsets)
}

// isForOtherMember reports whether one of the partitions is assigned to another member, and not to the sender.
func (c *Coordinator) isForOtherMember(
	g *classicGroup, sender *classicMember, offsets []*coordinatorv1.Committed,
) bool {
	// An assignment in a custom format counts as empty.
	own, _ := c.parseAssignment(sender.Member)
	foreign := slices.DeleteFunc(slices.Clone(offsets), func(o *coordinatorv1.Committed) bool {
		return own.has(partitionOf(o))
	})

	return len(foreign) > 0 && slices.ContainsFunc(g.members, func(m *classicMember) bool {
		assigned, _ := c.parseAssignment(m.Member)
		return slices.ContainsFunc(foreign,
			func(o *coordinatorv1.Committed) bool { return assigned.has(partitionOf(o)) })
	})
}

// endFenceIfRejoined follows each change of a consumer group's stored members.
func (m *StateMachine) endFenceIfRejoined(group string, b *store.Batch) {
	g := m.groups[group]
	awaited := int(g.resets.GetFence().GetAwaitedMembers())
	if awaited == 0 || len(g.generation.GetMembers())+len(g.consumers) < awaited {
		return
	}

	next := proto.CloneOf(g.resets)
	next.Fence.AwaitedMembers, next.Fence.ClientIds = 0, nil
	m.storeResetHistory(next, b)
}

// keepsPartitionsAcrossReset reports whether r comes from a removed member that still claims partitions.
func (c *Coordinator) keepsPartitionsAcrossReset(r *JoinRequest) bool {
	classic, assigned := c.classicGroups[r.Group], c.serverAssignedGroups[r.Group]
	isMember := classic != nil && classic.memberByID(r.MemberID) != nil ||
		assigned != nil && assigned.members[r.MemberID] != nil
	return !isMember && c.stateMachine.isFencedClient(r.Group, r.ClientID) && len(c.ownedPartitions(r.Protocols)) > 0
}

// findStaleSender returns the sender of r if it is a member with stale positions. librdkafka sends no member ID,
// so the sender can also be the owner of a requested partition that has the same client ID.
func (r *OffsetFetchRequest) findStaleSender(g *serverAssignedGroup) *serverAssignedMember {
	if len(g.coordinator.stateMachine.fenceOf(g.id).GetMemberIds()) == 0 {
		return nil
	}

	id := cmp.Or(r.MemberID, r.MemberAwaitingStableOffsets)
	for _, p := range r.Partitions {
		m := g.partitionOwners[p]
		if m != nil && m.GetHasStalePositions() &&
			(id == m.GetId() || id == "" && r.KafkaClientID != nil && *r.KafkaClientID == m.GetClientId()) {
			return m
		}
	}
	return nil
}

// updateMembers stores that the sender has fetched offsets, so that the next leader accepts its commits too.
func (r *OffsetFetchRequest) updateMembers(g *serverAssignedGroup) (*serverAssignedMember, error) {
	if m := r.findStaleSender(g); m != nil {
		g.clearStalePositions(m)
	}
	return nil, nil
}

func (r *OffsetFetchRequest) prepareReply(g *serverAssignedGroup, _ *serverAssignedMember) func() {
	return func() { r.replyWithOffsets(g.coordinator) }
}

func (g *serverAssignedGroup) clearStalePositions(m *serverAssignedMember) {
	if m.GetHasStalePositions() {
		m.Consumer = proto.CloneOf(m.Consumer)
		m.Consumer.HasStalePositions = false
		g.dirtyMemberIDs[m.GetId()] = true
	}
}

func (m *StateMachine) storeResetHistory(h *coordinatorv1.ResetHistory, b *store.Batch) {
	m.setResetHistoryInMemory(h)
	putProtoMessage(b, m.resetHistoryKey(h.GetGroup()), h)
}

func (m *StateMachine) setResetHistoryInMemory(h *coordinatorv1.ResetHistory) {
	const memoryPerEncodedByte = 2
	g := m.getOrCreateGroup(h.GetGroup())
	m.addMemory(g, memoryPerEncodedByte*int64(proto.Size(h)-proto.Size(g.resets)))
	g.resets = h
}

func (m *StateMachine) loadResetHistory(key, value []byte) error {
	h := new(coordinatorv1.ResetHistory)
	if err := decodeStoredMessage(value, h); err != nil {
		return err
	}
	if h.GetGroup() != string(key) || !isValidGroupID(h.GetGroup()) {
		return fmt.Errorf("%w: the reset history of consumer group %q is stored under the wrong key",
			ErrCorrupt, h.GetGroup())
	}

	m.setResetHistoryInMemory(h)
	return nil
}

func (m *StateMachine) resetHistoryKey(id string) []byte {
	return append(append(slices.Clone(m.keyPrefix), resetHistoryKeySpace), id...)
}

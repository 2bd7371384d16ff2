package coordinator

import (
	"slices"

	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
)

// A full coordinator refuses new consumer groups first, so that the existing ones keep working. Only the
// leader checks these limits. A replica loads and applies state of any size.

// memoryLimit limits one kind of state. The zero value is unlimited.
type memoryLimit struct {
	bytesMax int64 // for new consumer groups
	// existingBytesMax is for existing consumer groups. It leaves room even if the state was too
	// large from the start, after an upgrade or a cut in memory.
	existingBytesMax int64
	demand           userDemand
}

func (l *memoryLimit) reserveBytes() int64 { return l.bytesMax / 4 }

func (l *memoryLimit) set(bytesMax, usedBytes int64) {
	if bytesMax != l.bytesMax {
		l.bytesMax = bytesMax
		l.existingBytesMax = max(bytesMax, usedBytes) + l.reserveBytes()
	}
}

func (l *memoryLimit) allows(bytes int64, isExistingGroup bool) bool {
	return l.bytesMax == 0 || bytes <= l.bytesMax || isExistingGroup && bytes <= l.existingBytesMax
}

// SetMemory sets the coordinator's memory for consumer groups with their offsets, and for members. Zero
// means unlimited.
func (c *Coordinator) SetMemory(offsetBytes, memberBytes int64) {
	c.offsetMemory.set(offsetBytes/5*4, c.usedOffsetBytes())

	// Members have two reserves: one for existing groups, and one for pending joins. Any group can
	// reach the largest size that a group may have.
	c.countMemberBytes()
	c.memberMemory.set(memberBytes/6*4, c.memberBytes)
	c.memberMemory.existingBytesMax = max(c.memberMemory.existingBytesMax, int64(c.limits.GenerationBytes))
}

func (c *Coordinator) hasOffsets(group string) bool {
	g := c.stateMachine.groups[group]
	return g != nil && len(g.offsets) > 0 || c.stateMachine.pendingOffsets.byGroup[group] != nil
}

func (c *Coordinator) hasMembers(group string) bool {
	classic, assigned := c.classicGroups[group], c.serverAssignedGroups[group]
	return classic != nil && len(classic.members) > 0 || assigned != nil && len(assigned.members) > 0
}

// memberRecountMillis limits how long admitMember overlooks the growth of existing members.
const memberRecountMillis = 1000

// newMember describes a consumer that asks to join a group.
type newMember struct {
	group, user string
	bytes       int64
	// commitsOffsets is false for the members of Kafka Connect and other users of the group protocol.
	commitsOffsets bool
	topics         []string
}

// admitMember reserves the memory of a new member. For a new consumer group, it also reserves the offsets of
// the subscribed topics, because a group with members is not refused later.
func (c *Coordinator) admitMember(m newMember) error {
	age := c.nowMillis - c.membersCountedAtMillis
	isLimited := c.memberMemory.bytesMax+c.offsetMemory.bytesMax > 0
	if isLimited && (age >= memberRecountMillis || age > 0 && !c.fitsWithoutAllowance(m)) {
		c.countMemberBytes()
	}
	if err := c.checkMember(m); err != nil || !isLimited {
		return err
	}

	c.memberBytes += m.bytes
	if c.needsReservation(m) {
		count := c.countPartitions(m.topics)
		c.expectedOffsets[m.group] = count
		c.expectedBytes += int64(count) * offsetBytes
	}
	return nil
}

func (c *Coordinator) needsReservation(m newMember) bool {
	return m.commitsOffsets && !c.hasMembers(m.group) && !c.hasOffsets(m.group)
}

// fitsWithoutAllowance reports whether m fits whichever user asks.
func (c *Coordinator) fitsWithoutAllowance(m newMember) bool {
	m.user = ""
	return c.checkMember(m) == nil
}

func (c *Coordinator) checkMember(m newMember) error {
	isExisting := c.hasMembers(m.group) || c.hasOffsets(m.group) || c.stateMachine.groups[m.group] != nil
	who := claimant{m.group, m.user, isExisting}
	if c.needsReservation(m) {
		count := max(1, c.countPartitions(m.topics))
		growth := offsetGrowth{count, groupMemoryBytes(m.group) + int64(count)*offsetBytes}
		if err := c.checkGrowth(who, growth); err != nil {
			return err
		}
	}

	if !c.memberMemory.admit(who, c.memberBytes, m.bytes, c.nowMillis) {
		return ErrMemberMemoryFull
	}
	return nil
}

func (c *Coordinator) countPartitions(topics []string) (count int) {
	existing := c.currentTopics()
	for _, name := range topics {
		if t, ok := existing.ByName(name); ok {
			count += t.Partitions
		}
	}
	return count
}

// offsetGrowth is what an offset commit adds to the state.
type offsetGrowth struct {
	count int
	bytes int64
}

// ordinaryMetadataBytesMax is the most offset metadata that a running consumer group can store in a full
// coordinator, unless it replaces as much. Kafka Streams stores a few dozen bytes.
const ordinaryMetadataBytesMax = 256

// growthOf returns what committing the offsets adds to the state.
func (c *Coordinator) growthOf(group string, offsets []*coordinatorv1.Committed) (growth offsetGrowth) {
	if c.stateMachine.groups[group] == nil {
		growth.bytes = groupMemoryBytes(group)
	}

	for _, o := range offsets {
		old := c.stateMachine.committedOffset(group, partitionOf(o))
		growth.bytes += max(0, offsetMemoryBytes(o)-offsetMemoryBytes(old))
		if old == nil {
			growth.count++
		}
	}
	return growth
}

// needsRoom reports whether a full coordinator may refuse o.
func (c *Coordinator) needsRoom(group string, o *coordinatorv1.Committed) bool {
	old := c.stateMachine.committedOffset(group, partitionOf(o))
	return old == nil || len(o.GetMetadata()) > max(len(old.GetMetadata()), ordinaryMetadataBytesMax)
}

// admitOffsets returns an error if those of the offsets that need room do not fit.
func (c *Coordinator) admitOffsets(group, user string, offsets []*coordinatorv1.Committed) error {
	if !slices.ContainsFunc(offsets, func(o *coordinatorv1.Committed) bool { return c.needsRoom(group, o) }) {
		return nil
	}

	growth := c.growthOf(group, offsets)
	if !c.hasMembers(group) {
		return c.checkGrowth(claimant{group, user, c.hasOffsets(group)}, growth)
	}

	// The join has reserved these offsets. This bound is for groups that commit far more than they read, and
	// for reservations that an earlier leader made.
	const overshoot = 2
	switch {
	case c.usedOffsetCount()+growth.count > overshoot*c.limits.Offsets:
		return ErrLimitReached
	case !c.offsetMemory.allows((c.usedOffsetBytes()+growth.bytes)/overshoot, true):
		return ErrOffsetMemoryFull
	}
	return nil
}

func (c *Coordinator) checkGrowth(who claimant, growth offsetGrowth) error {
	switch {
	case growth.count > 0 && c.usedOffsetCount()+growth.count > c.limits.Offsets, c.wouldExceedGroupLimit(who.group):
		return ErrLimitReached
	case !c.offsetMemory.admit(who, c.usedOffsetBytes()+c.expectedBytes, growth.bytes, c.nowMillis):
		return ErrOffsetMemoryFull
	}
	return nil
}

// wouldExceedGroupLimit reports whether the consumer group id is new and creating it would exceed
// Limits.Groups. It may overcount: a consumer group that is stored and also has offsets in an open
// transaction counts twice.
func (c *Coordinator) wouldExceedGroupLimit(id string) bool {
	m := c.stateMachine
	return m.groups[id] == nil && m.pendingOffsets.byGroup[id] == nil &&
		len(m.groups)+len(m.pendingOffsets.byGroup) >= c.limits.Groups
}

// proposeCommit proposes a command that stores offsets, and reserves their memory until it is applied.
func (c *Coordinator) proposeCommit(
	group string, offsets []*coordinatorv1.Committed, command *coordinatorv1.Command, onDone func(error),
) {
	growth := c.growthOf(group, offsets)
	c.commitsInFlight[group]++
	c.growthInFlight.count += growth.count
	c.growthInFlight.bytes += growth.bytes

	c.proposeCommand(command, func(err error) {
		c.growthInFlight.count -= growth.count
		c.growthInFlight.bytes -= growth.bytes
		c.commitsInFlight[group]--
		if c.commitsInFlight[group] == 0 {
			delete(c.commitsInFlight, group)
		}
		onDone(err)
	})
}

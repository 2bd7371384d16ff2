package coordinator

import (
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

// admitMember reserves the memory of a new member. A new consumer group also needs room for offsets,
// because its commits cannot be refused once it runs.
func (c *Coordinator) admitMember(group string, hasMembers bool, bytes int64) error {
	isExisting := hasMembers || c.hasOffsets(group)
	if !isExisting {
		if err := c.checkGrowth(group, offsetGrowth{1, groupMemoryBytes(group)}, false); err != nil {
			return err
		}
	}
	if c.memberMemory.bytesMax == 0 {
		return nil
	}

	if !hasMembers {
		bytes += activeGroupBytes
	}
	age := c.nowMillis - c.membersCountedAtMillis
	if age >= memberRecountMillis || age > 0 && !c.memberMemory.allows(c.memberBytes+bytes, isExisting) {
		c.countMemberBytes()
	}
	if !c.memberMemory.allows(c.memberBytes+bytes, isExisting) {
		return ErrMemberMemoryFull
	}

	c.memberBytes += bytes
	return nil
}

// offsetGrowth is what an offset commit adds to the state.
type offsetGrowth struct {
	count int
	bytes int64
}

// ordinaryMetadataBytesMax is the most offset metadata that a running consumer group can store in a full
// coordinator, unless it replaces as much. Kafka Streams stores a few dozen bytes.
const ordinaryMetadataBytesMax = 256

// admitOffsets returns the growth that committing the offsets causes, or an error if there is no room.
func (c *Coordinator) admitOffsets(group string, offsets []*coordinatorv1.Committed) (offsetGrowth, error) {
	var growth offsetGrowth
	if c.stateMachine.groups[group] == nil {
		growth.bytes = groupMemoryBytes(group)
	}

	hasMembers := c.hasMembers(group)
	mustFit := false
	for _, o := range offsets {
		old := c.stateMachine.committedOffset(group, partitionOf(o))
		added := max(0, offsetMemoryBytes(o)-offsetMemoryBytes(old))
		growth.bytes += added
		if old == nil {
			growth.count++
		}
		mustFit = mustFit || old == nil && !hasMembers || added > 0 && len(o.GetMetadata()) > ordinaryMetadataBytesMax
	}

	if !mustFit {
		return growth, nil
	}
	return growth, c.checkGrowth(group, growth, hasMembers || c.hasOffsets(group))
}

func (c *Coordinator) checkGrowth(group string, growth offsetGrowth, isExistingGroup bool) error {
	switch {
	case growth.count > 0 && c.usedOffsetCount()+growth.count > c.limits.Offsets, c.wouldExceedGroupLimit(group):
		return ErrLimitReached
	case !c.offsetMemory.allows(c.usedOffsetBytes()+growth.bytes, isExistingGroup):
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
	group string, growth offsetGrowth, command *coordinatorv1.Command, onDone func(error),
) {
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

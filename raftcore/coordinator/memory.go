package coordinator

import (
	"github.com/multiraftd/multiraftd/internal/capacity"
	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
)

// These constants estimate the heap memory of one item, without its strings.
const (
	storedGroupBytes       = 640
	offsetBytes            = 176
	pendingOffsetBytes     = 512
	activeGroupBytes       = 768
	memberBytes            = 1024
	assignedPartitionBytes = 192 // in a server-assigned group
)

func groupMemoryBytes(id string) int64 { return storedGroupBytes + 2*int64(len(id)) }

// offsetMemoryBytes returns 0 for nil. The allocator rounds a string up by at most an eighth.
func offsetMemoryBytes(o *coordinatorv1.Committed) int64 {
	if o == nil {
		return 0
	}
	bytes := offsetBytes + int64(len(o.GetMetadata()))*9/8
	if sender := o.GetNonMember(); sender != nil {
		const senderBytes = 96
		bytes += senderBytes + int64(len(sender.GetClientId())+len(sender.GetHost()))
	}
	return bytes
}

func pendingMemoryBytes(group string, entries []*coordinatorv1.PendingOffsets_Entry) (bytes int64) {
	for _, e := range entries {
		bytes += pendingOffsetBytes + int64(len(group)) + offsetMemoryBytes(e.GetOffset())
	}
	return bytes
}

func topicNameBytes(topics []string) (bytes int64) {
	const stringBytes = 32
	for _, name := range topics {
		bytes += stringBytes + int64(len(name))
	}
	return bytes
}

func (m *classicMember) memoryBytes() int64 {
	return memberBytes + int64(len(m.GetId())+len(m.GetInstance())+len(m.GetClientId())+
		protocolMetadataBytes(m.GetProtocols())+len(m.GetAssignment()))
}

func (g *classicGroup) memoryBytes() int64 {
	if len(g.members) == 0 {
		return 0 // pendingJoinBytes covers it
	}

	bytes := activeGroupBytes + int64(len(g.id))
	for _, m := range g.members {
		bytes += m.memoryBytes()
	}
	return bytes
}

func (g *serverAssignedGroup) memoryBytes() int64 {
	return activeGroupBytes + int64(len(g.id)+memberBytes*len(g.members)+2*g.memberMetadataBytes+
		assignedPartitionBytes*len(g.partitionOwners))
}

// forEachActiveGroup calls f with the memory of each group's members, in no particular order.
func (c *Coordinator) forEachActiveGroup(f func(id string, bytes int64)) {
	for id, g := range c.classicGroups { // callers only add up, so order does not matter
		f(id, g.memoryBytes())
	}
	for id, g := range c.serverAssignedGroups { // callers only add up, so order does not matter
		f(id, g.memoryBytes())
	}
}

// countMemberBytes sets memberBytes and expectedBytes.
func (c *Coordinator) countMemberBytes() {
	c.memberBytes, c.expectedBytes, c.membersCountedAtMillis = 0, 0, c.nowMillis
	c.forEachActiveGroup(func(_ string, bytes int64) { c.memberBytes += bytes })

	for id := range c.expectedOffsets { // adds up, so order does not matter
		bytes := c.reservedBytes(id)
		if bytes <= 0 || !c.hasMembers(id) {
			delete(c.expectedOffsets, id)
			continue
		}
		c.expectedBytes += bytes
	}
}

// reservedBytes returns the memory of the offsets that a group has reserved, but not yet committed.
func (c *Coordinator) reservedBytes(group string) int64 {
	missing := c.expectedOffsets[group]
	if g := c.stateMachine.groups[group]; g != nil {
		missing -= len(g.offsets)
	}
	return int64(missing) * offsetBytes
}

func (c *Coordinator) usedOffsetBytes() int64 {
	return c.stateMachine.storedBytes + c.stateMachine.pendingOffsets.bytes + c.growthInFlight.bytes
}

func (c *Coordinator) usedOffsetCount() int {
	return c.stateMachine.committedOffsetCount + c.stateMachine.pendingOffsets.count + c.growthInFlight.count
}

// MemoryBytes returns what the coordinator uses of the two sizes of SetMemory. Call Usage first.
func (c *Coordinator) MemoryBytes() (offsetBytes, memberBytes int64) {
	return c.usedOffsetBytes() + c.expectedBytes, c.memberBytes
}

// Usage returns the state of the coordinator's limits.
func (c *Coordinator) Usage() []capacity.Usage {
	rankStored := func(amount func(*storedGroup) int64) func(*capacity.Ranking) {
		return func(r *capacity.Ranking) {
			for id, g := range c.stateMachine.groups { // adds up, so order does not matter
				r.Add(id, amount(g))
			}
		}
	}
	bySize := rankStored(func(g *storedGroup) int64 { return g.memoryBytes })
	bySizeAndReservation := func(r *capacity.Ranking) {
		bySize(r)
		for id := range c.expectedOffsets { // adds up, so order does not matter
			r.Add(id, c.reservedBytes(id))
		}
	}
	byCount := rankStored(func(*storedGroup) int64 { return 1 })
	byMembers := func(r *capacity.Ranking) { c.forEachActiveGroup(r.Add) }

	c.countMemberBytes()
	return []capacity.Usage{
		capacity.OffsetMemory.Measure(c.usedOffsetBytes()+c.expectedBytes, c.offsetMemory.bytesMax,
			bySizeAndReservation),
		capacity.GroupCount.Measure(int64(len(c.stateMachine.groups)), int64(c.limits.Groups), byCount),
		capacity.OffsetCount.Measure(int64(c.usedOffsetCount()), int64(c.limits.Offsets), bySize),
		capacity.MemberMemory.Measure(c.memberBytes, c.memberMemory.bytesMax, byMembers),
		capacity.MemberCount.Measure(int64(c.memberCount), int64(c.limits.Members), byMembers),
	}
}

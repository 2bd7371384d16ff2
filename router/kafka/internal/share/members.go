package share

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"sync"
	"time"
)

const (
	groupMembersMax = 10_000
	// A member counts as memberBytes, plus memberTopicBytes per topic, plus the length of its
	// strings.
	memberBytes      = 1024
	memberTopicBytes = 64
	// expiryInterval is the minimum time between two scans of all groups for expired members.
	expiryInterval = time.Second
)

// The member epochs with which a heartbeat joins or leaves its group.
const (
	joinEpoch  = 0
	leaveEpoch = -1
)

// Member describes a share consumer. Topics and Assignment must not be modified.
type Member struct {
	ID, ClientID, Host string
	Rack               *string
	Epoch              int32
	Topics             []string         // subscribed topics, sorted
	Assignment         map[uint64]int32 // partition count by topic ID; a member gets all partitions
}

func (m *Member) estimateBytes(group string) int {
	bytes := memberBytes + len(group) + len(m.ID) + len(m.ClientID)
	if m.Rack != nil {
		bytes += len(*m.Rack)
	}

	for _, topic := range m.Topics {
		bytes += memberTopicBytes + len(topic)
	}
	return bytes
}

// Members holds the members of the share groups that this node coordinates. After a failover, the
// new coordinator learns them from their heartbeats. It is safe for concurrent use.
type Members struct {
	mu        sync.Mutex
	groups    map[string]*memberGroup
	budget    memoryBudget
	scannedAt time.Time
}

type memberGroup struct {
	epoch    int32
	members  map[string]storedMember
	removals int // since the map was allocated
}

type storedMember struct {
	Member
	bytes     int
	expiresAt time.Time
}

// NewMembers returns an empty table that uses at most about bytesMax of memory.
func NewMembers(bytesMax int) *Members {
	return &Members{groups: map[string]*memberGroup{}, budget: newMemoryBudget(bytesMax)}
}

// Describe returns the epoch of a group, and its members sorted by ID. The result is current only
// on the group's coordinator.
func (m *Members) Describe(group string) (epoch int32, members []Member) {
	m.mu.Lock()
	defer m.mu.Unlock()

	g := m.findGroup(group)
	for _, stored := range g.members { // order: sorted below
		members = append(members, stored.Member)
	}

	slices.SortFunc(members, func(a, b Member) int { return cmp.Compare(a.ID, b.ID) })
	return g.epoch, members
}

// subscribedTopics returns the topics of a member whose heartbeat omits them.
func (m *Members) subscribedTopics(group, id string, epoch int32) ([]string, error) {
	m.mu.Lock()
	defer m.mu.Unlock()

	stored, isKnown := m.findGroup(group).members[id]
	if !isKnown {
		return nil, errUnknownMember
	}
	if epoch > stored.Epoch {
		return nil, errFencedMember // another coordinator may have received newer topics
	}
	return stored.Topics, nil
}

// put adds or updates a member, and returns its new epoch. member.Epoch is the epoch in the
// heartbeat, which may come from an earlier coordinator.
func (m *Members) put(group string, member Member, timeout time.Duration) (int32, error) {
	m.mu.Lock()
	defer m.mu.Unlock()

	g := m.findGroup(group)
	old, isKnown := g.members[member.ID]
	if !isKnown && len(g.members) >= groupMembersMax {
		return 0, errGroupFull
	}
	if member.Epoch >= math.MaxInt32-1 {
		return 0, errFencedMember
	}

	member.Rack = cmp.Or(member.Rack, old.Rack)
	bytes := member.estimateBytes(group)
	m.budget.add(old.Host, -old.bytes)
	if !m.budget.hasSpace(member.Host, bytes) {
		m.budget.add(old.Host, old.bytes)
		return 0, errMembersFull
	}
	m.budget.add(member.Host, bytes)

	isUnchanged := isKnown && member.Epoch != joinEpoch && member.Epoch <= old.Epoch &&
		slices.Equal(member.Topics, old.Topics) && maps.Equal(member.Assignment, old.Assignment)
	if isUnchanged {
		member.Epoch = old.Epoch
	} else {
		g.epoch = nextEpoch(g.epoch)
		member.Epoch = max(g.epoch, member.Epoch+1)
	}

	g.members[member.ID] = storedMember{Member: member, bytes: bytes, expiresAt: time.Now().Add(timeout)}
	m.groups[group] = g
	return member.Epoch, nil
}

// leave removes a member. An unknown member is no error, because it may have joined on an earlier
// coordinator.
func (m *Members) leave(group, id string) {
	m.mu.Lock()
	defer m.mu.Unlock()

	if stored, isKnown := m.findGroup(group).members[id]; isKnown {
		m.remove(group, stored)
	}
}

// findGroup returns a group, or an empty one that is not in the table yet. It also expires members,
// so that the table needs no timer.
func (m *Members) findGroup(name string) *memberGroup {
	if now := time.Now(); now.Sub(m.scannedAt) >= expiryInterval {
		m.scannedAt = now
		m.removeExpired(now)
	}

	if g, ok := m.groups[name]; ok {
		return g
	}
	return &memberGroup{members: map[string]storedMember{}}
}

func (m *Members) removeExpired(now time.Time) {
	for name, g := range m.groups { // order does not matter
		for _, stored := range g.members { // order does not matter
			if now.After(stored.expiresAt) {
				m.remove(name, stored)
			}
		}
	}
}

func (m *Members) remove(group string, stored storedMember) {
	m.budget.add(stored.Host, -stored.bytes)

	g := m.groups[group]
	g.epoch = nextEpoch(g.epoch)
	delete(g.members, stored.ID)
	if len(g.members) == 0 {
		delete(m.groups, group)
		return
	}

	// A map does not shrink, and the budget counts only the remaining members.
	g.removals++
	if g.removals > len(g.members) {
		g.members = maps.Collect(maps.All(g.members))
		g.removals = 0
	}
}

// nextEpoch increments a group or session epoch. As in Kafka, it wraps around to 1.
func nextEpoch(epoch int32) int32 { return epoch%math.MaxInt32 + 1 }

package coordinator

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
)

// consumer is a member of a serverAssignedGroup.
type consumer struct {
	// Consumer holds the member's metadata and its last stored assignment. It is replaced, never
	// modified.
	*coordinatorv1.Consumer

	epoch           int32            // increases whenever the member joins or its assignment changes
	assigned        partitionSet     // the current assignment, exclusive to this member
	revoked         partitionSet     // partitions that the member has yet to release
	assignedIn      assignmentEpochs // covers both assigned and revoked partitions
	target          partitionSet     // the assignment that the member is converging to
	sessionDeadline int64
	releaseDeadline int64 // deadline for releasing the revoked partitions; 0 if there is none
	removed         bool
	metadataBytes   int // encoded size of the member's metadata
}

func newConsumer(stored *coordinatorv1.Consumer) *consumer {
	m := &consumer{Consumer: stored, epoch: stored.GetEpoch(), assigned: partitionSetFromProto(stored.GetReads()), revoked: partitionSetFromProto(stored.GetRevoked()), target: partitionSetFromProto(stored.GetTarget()), assignedIn: assignmentEpochs{}}
	m.assignedIn.load(stored.GetReads())
	m.assignedIn.load(stored.GetRevoked())
	return m
}

// record returns the stored form of m.
func (m *consumer) record() *coordinatorv1.Consumer {
	r := proto.CloneOf(m.Consumer)
	r.Epoch, r.Reads, r.Revoked, r.Target = m.epoch, m.assignedIn.toProto(m.assigned), m.assignedIn.toProto(m.revoked), m.target.toProto()
	return r
}

// held returns the partitions that m may be reading: those assigned to it and those it has not
// released yet.
func (m *consumer) held() partitionSet { return m.assigned.union(m.revoked) }

func (g *serverAssignedGroup) add(m *consumer) {
	g.members[m.GetId()] = m
	for _, p := range m.held() {
		g.holders[p] = m
	}
	m.metadataBytes = proto.Size(m.Consumer)
	g.metadataBytes += m.metadataBytes
	g.c.members++
	g.renewSession(m)
	g.watchSession(m)
	if len(m.revoked) > 0 {
		g.expectRelease(m)
	}
}

// remove removes m from the group and frees its partitions. The member must have left or timed out.
func (g *serverAssignedGroup) remove(m *consumer) {
	delete(g.members, m.GetId())
	for _, p := range m.held() {
		delete(g.holders, p)
	}
	g.metadataBytes -= m.metadataBytes
	g.c.members--
	m.removed, g.targetsStale, g.changed[m.GetId()] = true, true, true
}

// renewSession restarts m's session timeout.
func (g *serverAssignedGroup) renewSession(m *consumer) {
	m.sessionDeadline = g.c.now + cmp.Or(m.GetClassic().GetSessionMs(), g.c.limits.SessionMillis)
}

// watchSession evicts m when its session expires.
func (g *serverAssignedGroup) watchSession(m *consumer) {
	g.c.after(m.sessionDeadline-g.c.now, func() {
		switch {
		case m.removed:
		case m.sessionDeadline > g.c.now:
			g.watchSession(m)
		default:
			g.evict(m)
		}
	})
}

// expectRelease evicts m unless it releases its revoked partitions within its rebalance timeout.
func (g *serverAssignedGroup) expectRelease(m *consumer) {
	m.releaseDeadline = g.c.now + m.GetRebalanceMs()
	g.c.after(m.GetRebalanceMs(), func() {
		if !m.removed && m.releaseDeadline > 0 && m.releaseDeadline <= g.c.now {
			g.evict(m)
		}
	})
}

// evict queues the removal of a member that has timed out.
func (g *serverAssignedGroup) evict(m *consumer) { g.enqueue(eviction{m}) }

// eviction is the internal groupRequest that removes a timed-out member.
type eviction struct{ m *consumer }

func (d eviction) Refuse(error) {} // a failed eviction is retried; see restore

func (d eviction) updateMembers(g *serverAssignedGroup) (*consumer, error) {
	if !d.m.removed {
		g.remove(d.m)
	}
	return nil, nil
}

func (d eviction) prepareReply(*serverAssignedGroup, *consumer) func() { return func() {} }

func (g *serverAssignedGroup) memberByInstance(name string) *consumer {
	for _, m := range g.members { // at most one member matches, so order does not matter
		if name != "" && m.GetInstance() == name {
			return m
		}
	}
	return nil
}

// findMember returns the member that sent a request. It fences the request if its group.instance.id
// belongs to another member.
func (g *serverAssignedGroup) findMember(id, instance string) (*consumer, error) {
	m := g.members[id]
	if instance != "" {
		if m = g.memberByInstance(instance); m != nil && m.GetId() != id {
			return nil, ErrFencedInstance
		}
	}
	if m == nil {
		return nil, ErrUnknownMember
	}
	return m, nil
}

// reconcile moves m as close to its target assignment as the partitions held by other members
// allow. released lists the partitions that m has given up.
func (g *serverAssignedGroup) reconcile(m *consumer, released partitionSet) {
	if m.epoch > 0 && len(released)+len(m.revoked) == 0 && slices.Equal(m.assigned, m.target) {
		m.releaseDeadline = 0
		return
	}
	for _, p := range released {
		delete(g.holders, p)
		delete(m.assignedIn, p)
	}
	left, kept := m.revoked.without(released), m.assigned.without(released)
	reads := m.target.filter(func(p Partition) bool { return g.holders[p] == nil || kept.has(p) })
	revoked := left.union(kept.without(reads))
	fresh := reads.without(kept)
	if m.epoch == 0 {
		fresh = reads
	}
	if m.epoch == 0 || len(fresh) > 0 || !slices.Equal(reads, m.assigned) {
		g.bumpEpoch(m, fresh)
	}
	if !slices.Equal(revoked, m.revoked) {
		g.changed[m.GetId()] = true
		g.expectRelease(m)
	}
	if len(revoked) == 0 {
		m.releaseDeadline = 0
	}
	m.assigned, m.revoked = reads, revoked
	for _, p := range m.held() {
		g.holders[p] = m
	}
}

// bumpEpoch gives m a new member epoch and records it as the epoch in which the fresh partitions
// were assigned.
func (g *serverAssignedGroup) bumpEpoch(m *consumer, fresh partitionSet) {
	m.epoch = max(m.epoch+1, g.epoch)
	g.epoch = m.epoch
	g.changed[m.GetId()] = true
	m.assignedIn.set(fresh, m.epoch)
}

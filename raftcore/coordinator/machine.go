package coordinator

import (
	"cmp"
	"slices"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"

	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/transaction"
)

// StateMachine is the replicated state of a coordinator: each consumer group's committed offsets
// and its latest complete generation, and the state of transactions.
type StateMachine struct {
	keyPrefix            []byte
	groups               map[string]*storedGroup
	committedOffsetCount int   // number of committed offsets in all consumer groups
	storedBytes          int64 // sum of the groups' memoryBytes

	transactions             *transaction.CoordinatorState
	offsetCommitTransactions *transaction.ParticipantState
	pendingOffsets           pendingOffsets
	uptime                   *coordinatorv1.Uptime

	changes *changeTracker // nil unless this replica leads and a ChangesRequest has begun the tracking
}

// storedGroup is the replicated state of one consumer group. Its protobuf messages are shared with
// readers and must not be modified.
type storedGroup struct {
	generation *coordinatorv1.Generation          // nil if no member has ever joined
	consumers  map[string]*coordinatorv1.Consumer // by member ID; server-assigned groups only
	offsets    map[Partition]*coordinatorv1.Committed
	// topicStarts holds the partition counts of coordinatorv1.TopicStarts.
	topicStarts map[uint64]uint32
	resets      *coordinatorv1.ResetHistory // nil before the first reset
	// memoryBytes estimates the memory of the group and its offsets, without its members.
	memoryBytes int64
}

// Partition identifies a partition by topic ID and partition number.
type Partition struct {
	TopicID        uint64
	PartitionIndex uint32
}

func partitionOf(o *coordinatorv1.Committed) Partition {
	return Partition{o.GetTopicId(), o.GetPartition()}
}

// Bounds always returns 0, 0. It exists to satisfy the state machine interface; a coordinator has
// no log of records.
func (m *StateMachine) Bounds() (logStart, highWatermark raftcore.Offset) { return 0, 0 }

// ItemCount returns the total number of consumer groups, committed offsets and transactional IDs.
// It approximates the cost of a snapshot.
func (m *StateMachine) ItemCount() int {
	return len(m.groups) + m.committedOffsetCount + m.transactions.IDCount()
}

// Apply executes the commands of a committed entry in order and adds the resulting writes to b.
func (m *StateMachine) Apply(at raftcore.Position, e *raftcore.Entry, b *store.Batch) []raftcore.Outcome {
	outcomes := make([]raftcore.Outcome, len(e.Payloads))
	for i, payload := range e.Payloads {
		outcomes[i] = m.applyCommand(payload, at.Term, e, b)
	}
	m.transactions.Flush(b)
	if e.Version.Has(raftcore.FeatureIdleExpiry) {
		m.offsetCommitTransactions.ExpireEnded(e.Time, b)
	}
	return outcomes
}

func (m *StateMachine) applyCommand(payload []byte, term uint64, e *raftcore.Entry, b *store.Batch) raftcore.Outcome {
	var c coordinatorv1.Command
	if err := proto.Unmarshal(payload, &c); err != nil {
		return raftcore.Outcome{Verdict: raftcore.Invalid}
	}

	if e.Version.Has(raftcore.FeatureRunningReset) {
		commit := offsetsIn(&c)
		for _, o := range commit.GetOffsets() {
			o.Sender, o.NonMember = commit.GetSender(), commit.GetNonMember()
		}
	}

	o := m.executeCommand(&c, term, e, b)
	if o.Verdict == raftcore.Accepted && c.TopicStarts != nil && e.Version.Has(raftcore.FeatureAddedPartitionStart) {
		m.applyTopicStarts(c.GetTopicStarts(), b)
	}
	return o
}

// offsetsIn returns the offsets that a client commits with c, or nil.
func offsetsIn(c *coordinatorv1.Command) *coordinatorv1.Commit {
	return cmp.Or(c.GetCommit(), c.GetTransactionalCommit().GetCommit(), c.GetResetOffsets().GetCommit())
}

func (m *StateMachine) executeCommand(
	c *coordinatorv1.Command, term uint64, e *raftcore.Entry, b *store.Batch,
) raftcore.Outcome {
	accepted := false
	switch op := c.GetCommand().(type) {
	case *coordinatorv1.Command_Commit:
		accepted = m.applyOffsetCommit(op.Commit, e.Time, b)
	case *coordinatorv1.Command_Generation:
		accepted = m.applyClassicGeneration(op.Generation, term, e.Time, b)
	case *coordinatorv1.Command_Forget:
		accepted = m.applyGroupOrOffsetDeletion(op.Forget, b)
	case *coordinatorv1.Command_Consumers:
		accepted = m.applyMemberChanges(op.Consumers, term, e.Time, b)
	case *coordinatorv1.Command_CopiedCommit:
		accepted = e.Version.Has(raftcore.FeatureMirror) && m.applyCopiedCommit(op.CopiedCommit, e.Time, b)
	case *coordinatorv1.Command_Uptime:
		accepted = e.Version.Has(raftcore.FeatureOffsetLifetime) && m.applyUptime(op.Uptime, b)
	case *coordinatorv1.Command_ResetOffsets:
		accepted = e.Version.Has(raftcore.FeatureRunningReset) && m.applyReset(op.ResetOffsets, term, e.Time, b)
	default:
		if e.Version.Has(raftcore.FeatureTransactions) {
			return m.applyTransactionCommand(c, term, e.Time, b)
		}
	}

	if !accepted {
		return raftcore.Outcome{Verdict: raftcore.Invalid}
	}
	return raftcore.Outcome{}
}

func isValidGroupID(id string) bool {
	return id != "" && len(id) <= GroupIDBytesMax && utf8.ValidString(id)
}

func (m *StateMachine) applyOffsetCommit(c *coordinatorv1.Commit, now int64, b *store.Batch) bool {
	if !isValidGroupID(c.GetGroup()) {
		return false
	}
	for _, o := range c.GetOffsets() {
		m.storeOffset(c.GetGroup(), o, now, b)
		m.storePendingOffsets(groupPartition{c.GetGroup(), partitionOf(o)}, nil, b)
	}
	return true
}

func (m *StateMachine) storeOffset(group string, o *coordinatorv1.Committed, now int64, b *store.Batch) {
	o.TimeMs = now
	m.setOffsetInMemory(group, o)
	putProtoMessage(b, m.offsetKey(group, partitionOf(o)), o)
}

// getOrCreateGroup returns the consumer group with this ID, creating it if necessary.
func (m *StateMachine) getOrCreateGroup(id string) *storedGroup {
	g := m.groups[id]
	if g == nil {
		g = &storedGroup{
			consumers: map[string]*coordinatorv1.Consumer{},
			offsets:   map[Partition]*coordinatorv1.Committed{},
		}
		m.groups[id] = g
		m.trackChange(id, Partition{})
		m.addMemory(g, groupMemoryBytes(id))
	}
	return g
}

func (m *StateMachine) addMemory(g *storedGroup, bytes int64) {
	g.memoryBytes += bytes
	m.storedBytes += bytes
}

// removeGroup leaves the keys of the group's generation and offsets to the caller.
func (m *StateMachine) removeGroup(id string, b *store.Batch) {
	g := m.groups[id]
	if len(g.topicStarts) > 0 {
		b.Delete(m.topicStartsKey(id))
	}
	if g.resets != nil {
		b.Delete(m.resetHistoryKey(id))
	}

	m.trackChange(id, Partition{})
	for p := range g.offsets { // builds a set, so order does not matter
		m.trackChange(id, p)
	}

	m.committedOffsetCount -= len(g.offsets)
	m.storedBytes -= g.memoryBytes
	delete(m.groups, id)
}

func (m *StateMachine) setOffsetInMemory(group string, o *coordinatorv1.Committed) {
	g := m.getOrCreateGroup(group)
	p := partitionOf(o)
	if g.offsets[p] == nil {
		m.committedOffsetCount++
	}
	m.addMemory(g, offsetMemoryBytes(o)-offsetMemoryBytes(g.offsets[p]))
	g.offsets[p] = o
	m.trackChange(group, p)
}

func (m *StateMachine) applyClassicGeneration(
	next *coordinatorv1.Generation, term uint64, now int64, b *store.Batch,
) bool {
	id := next.GetGroup()
	if g := m.groups[id]; !isValidGroupID(id) || g != nil && len(g.consumers) > 0 {
		return false
	}
	next.TimeMs, next.Term, next.Revision, next.Balanced = now, term, m.membershipRevision(id)+1, false
	m.getOrCreateGroup(id).generation = next
	m.trackChange(id, Partition{})
	putProtoMessage(b, m.groupKey(id), next)
	m.endFenceIfRejoined(id, b)
	return true
}

// membershipRevision returns how many times a consumer group's membership has been stored.
func (m *StateMachine) membershipRevision(group string) uint64 {
	if g := m.groups[group]; g != nil {
		return g.generation.GetRevision()
	}
	return 0
}

// applyMemberChanges stores the changed members of a KIP-848 consumer group. It rejects the command
// if the membership has changed since the command was built. Such a command might assign a
// partition that another member is now reading.
func (m *StateMachine) applyMemberChanges(c *coordinatorv1.Consumers, term uint64, now int64, b *store.Batch) bool {
	next := c.GetGeneration()
	id := next.GetGroup()
	nameless := func(m *coordinatorv1.Consumer) bool { return m.GetId() == "" }
	if !isValidGroupID(id) || c.GetFollows() != m.membershipRevision(id) ||
		slices.ContainsFunc(c.GetChanged(), nameless) {
		return false
	}

	g := m.getOrCreateGroup(id)
	if len(next.GetMembers()) > 0 && !removesAllConsumers(c, g.consumers) {
		return false
	}

	for _, gone := range c.GetGone() {
		delete(g.consumers, gone)
		b.Delete(m.consumerKey(id, gone))
	}

	for _, one := range c.GetChanged() {
		g.consumers[one.GetId()] = one
		putProtoMessage(b, m.consumerKey(id, one.GetId()), one)
	}

	next.TimeMs, next.Term, next.Revision, next.Balanced = now, term, c.GetFollows()+1, len(next.GetMembers()) == 0
	g.generation = next
	m.trackChange(id, Partition{})
	putProtoMessage(b, m.groupKey(id), next)
	m.endFenceIfRejoined(id, b)
	return true
}

// removesAllConsumers reports whether the command c leaves a consumer group empty. current holds
// the consumer group's members before the command.
func removesAllConsumers(c *coordinatorv1.Consumers, current map[string]*coordinatorv1.Consumer) bool {
	for id := range current { // checks all members, so order does not matter
		if !slices.Contains(c.GetGone(), id) {
			return false
		}
	}
	return len(c.GetChanged()) == 0
}

// applyGroupOrOffsetDeletion deletes the consumer group or the committed offsets named in c. It
// does not check expiry times: the Raft leader did that before proposing c, so the result does not
// depend on each replica's clock.
func (m *StateMachine) applyGroupOrOffsetDeletion(c *coordinatorv1.Forget, b *store.Batch) bool {
	g := m.groups[c.GetGroup()]
	if g == nil ||
		c.GetWhole() &&
			len(g.generation.GetMembers())+len(g.consumers)+len(m.pendingOffsets.byGroup[c.GetGroup()]) > 0 {
		return false
	}

	if c.GetWhole() {
		m.removeGroup(c.GetGroup(), b)
		b.Delete(m.groupKey(c.GetGroup()))
		b.DeleteRange(m.offsetKeyRange(c.GetGroup()))
		return true
	}

	for _, o := range c.GetOffsets() {
		m.storePendingOffsets(groupPartition{c.GetGroup(), partitionOf(o)}, nil, b)
		if p := partitionOf(o); g.offsets[p] != nil {
			m.committedOffsetCount--
			m.addMemory(g, -offsetMemoryBytes(g.offsets[p]))
			delete(g.offsets, p)
			m.trackChange(c.GetGroup(), p)
			b.Delete(m.offsetKey(c.GetGroup(), p))
		}
	}

	if len(g.offsets) == 0 && g.generation == nil {
		m.removeGroup(c.GetGroup(), b)
	}
	return true
}

package coordinator

import (
	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// copiedOffsetRefreshMillis is the age at which an unchanged copied offset is stored again, so that
// it does not expire while the source still has it.
const copiedOffsetRefreshMillis = 24 * 60 * 60 * 1000

// NoSourceOffset in a copied commit deletes the offset, because the source has none.
// It requires raftcore.FeatureMirrorRepair.
const NoSourceOffset = -1

// CopyOffsetsRequest stores offsets that a consumer group committed at the source of a mirror. It
// requires raftcore.FeatureMirror. A request that changes nothing causes no write, so the copier
// need not remember what it has sent.
type CopyOffsetsRequest struct {
	Group     string
	Entries   []*coordinatorv1.CopiedCommit_Entry
	NowMillis int64
	// Reply reports whether the consumer group has moved: it has members here, or a local commit
	// takes precedence over one of the entries.
	Reply func(hasMoved bool, err error)
}

// Refuse implements Request.
func (r *CopyOffsetsRequest) Refuse(err error) { r.Reply(false, err) }

func (r *CopyOffsetsRequest) serveOnCoordinator(c *Coordinator) {
	if !isValidGroupID(r.Group) {
		r.Refuse(ErrInvalidGroupID)
		return
	}

	m := c.stateMachine
	hasMoved := m.hasStoredMembers(r.Group)
	commit := &coordinatorv1.CopiedCommit{Group: r.Group}
	var stored []*coordinatorv1.Committed
	for _, e := range r.Entries {
		switch {
		case len(e.GetOffset().GetMetadata()) > OffsetMetadataBytesMax:
			r.Refuse(ErrOffsetMetadataTooLarge)
			return
		case m.hasLocalCommit(r.Group, e):
			hasMoved = true
		case e.GetOffset().GetOffset() == NoSourceOffset:
			if m.mayDeleteOffset(r.Group, e.GetOffset()) {
				commit.Entries = append(commit.Entries, e)
			}
		case !r.isStored(m, e.GetOffset()):
			commit.Entries = append(commit.Entries, e)
			stored = append(stored, e.GetOffset())
		}
	}

	switch err := c.admitOffsets(r.Group, "", stored); {
	case len(commit.Entries) == 0:
		r.Reply(hasMoved, nil)
	case err != nil:
		r.Refuse(err)
	default:
		command := &coordinatorv1.Command{Command: &coordinatorv1.Command_CopiedCommit{CopiedCommit: commit}}
		c.proposeCommit(r.Group, stored, command, func(err error) { r.Reply(hasMoved, err) })
	}
}

// isStored reports whether o has been copied recently.
func (r *CopyOffsetsRequest) isStored(m *StateMachine, o *coordinatorv1.Committed) bool {
	stored := m.committedOffset(r.Group, partitionOf(o))
	return stored.GetCopied() && stored.GetOffset() == o.GetOffset() && stored.GetMetadata() == o.GetMetadata() &&
		r.NowMillis-stored.GetTimeMs() < copiedOffsetRefreshMillis
}

func (m *StateMachine) applyCopiedCommit(c *coordinatorv1.CopiedCommit, now int64, b *store.Batch) bool {
	if !isValidGroupID(c.GetGroup()) {
		return false
	}

	for _, e := range c.GetEntries() {
		switch o := e.GetOffset(); {
		case o == nil || m.hasLocalCommit(c.GetGroup(), e):
		case o.GetOffset() != NoSourceOffset:
			o.Copied = true
			m.storeOffset(c.GetGroup(), o, now, b)
		case m.mayDeleteOffset(c.GetGroup(), o):
			m.applyGroupOrOffsetDeletion(
				&coordinatorv1.Forget{Group: c.GetGroup(), Offsets: []*coordinatorv1.Committed{o}}, b)
		}
	}
	return true
}

// mayDeleteOffset is false while the consumer group has members, which may have started from
// the offset without committing yet.
func (m *StateMachine) mayDeleteOffset(group string, o *coordinatorv1.Committed) bool {
	return m.committedOffset(group, partitionOf(o)) != nil && !m.hasStoredMembers(group)
}

// hasLocalCommit reports whether a commit in this cluster takes precedence over e. A check for
// members would not be enough, because a consumer group is empty while its application restarts.
func (m *StateMachine) hasLocalCommit(group string, e *coordinatorv1.CopiedCommit_Entry) bool {
	p := partitionOf(e.GetOffset())
	if len(m.pendingOffsets.entries(groupPartition{group, p})) > 0 {
		return true
	}

	stored := m.committedOffset(group, p)
	return stored != nil && !stored.GetCopied() && stored.GetTimeMs() >= e.GetReplacesBeforeMs()
}

// committedOffset returns a consumer group's committed offset in p, or nil.
func (m *StateMachine) committedOffset(group string, p Partition) *coordinatorv1.Committed {
	if g := m.groups[group]; g != nil {
		return g.offsets[p]
	}
	return nil
}

func (m *StateMachine) hasStoredMembers(group string) bool {
	g := m.groups[group]
	return g != nil && len(g.generation.GetMembers())+len(g.consumers) > 0
}

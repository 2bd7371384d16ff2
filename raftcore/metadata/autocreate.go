package metadata

import (
	"fmt"
	"slices"
	"strings"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// AutoCreateBlocks holds the topic names that must not be auto-created.
//
// A name is blocked when a Kafka CreateTopics request for it fails because of the requested
// settings. Some tools, such as MirrorMaker 2, only log that error and then produce to the topic.
// Auto-creation would give the topic the default retention, which could delete records that the
// user wanted to keep.
//
// The name of a deleted following topic is blocked too, so that its copier can create it again.
//
// The state machine enforces the blocks, so a block applies to all nodes as soon as it is
// committed. A block ends when a topic with that name is explicitly created or undeleted, when an
// operator removes the block, or when it expires (see idle_state.go).
type AutoCreateBlocks struct {
	// Listed holds the blocked topic names, sorted. It has at most AutoCreateBlocksMax elements,
	// and never includes the name of an existing topic.
	Listed []*metav1.AutoCreateBlock
	// Overflowed is set when a name must be blocked but Listed is full. No topic at all is then
	// auto-created, until an operator clears the whole list or the overflow expires. The alternative,
	// evicting an older name, would let any client remove a block by filling the list.
	Overflowed bool

	overflowIdleSinceMillis int64
}

// records returns the stored form of a, sorted by name.
func (a AutoCreateBlocks) records() []*metav1.AutoCreateBlock {
	if !a.Overflowed {
		return a.Listed
	}
	overflow := &metav1.AutoCreateBlock{Name: blocklistOverflowKeyName, IdleSinceMs: a.overflowIdleSinceMillis}
	return append([]*metav1.AutoCreateBlock{overflow}, a.Listed...)
}

// addRecord is the inverse of records. a must not be shared yet.
func (a *AutoCreateBlocks) addRecord(block *metav1.AutoCreateBlock) {
	if block.GetName() == blocklistOverflowKeyName {
		a.Overflowed, a.overflowIdleSinceMillis = true, block.GetIdleSinceMs()
	} else {
		a.Listed = append(a.Listed, block)
	}
}

// AutoCreateBlocks returns the topic names that must not be auto-created.
func (s *State) AutoCreateBlocks() AutoCreateBlocks { return s.autoCreateBlocks }

// Blocks reports whether auto-creation is blocked for the name.
func (a AutoCreateBlocks) Blocks(name string) bool { return a.Overflowed || a.Lists(name) }

// Lists reports whether the topic name is explicitly blocked from auto-creation. Unlike Blocks, it
// ignores an overflow of the list, which blocks all names.
func (a AutoCreateBlocks) Lists(name string) bool {
	_, ok := a.search(name)
	return ok
}

func (a AutoCreateBlocks) search(name string) (int, bool) {
	return slices.BinarySearchFunc(a.Listed, name, func(b *metav1.AutoCreateBlock, name string) int {
		return strings.Compare(b.GetName(), name)
	})
}

// blocklistOverflowKeyName takes the place of a topic name in the database record that stores
// AutoCreateBlocks.Overflowed. No real topic can have this name.
const blocklistOverflowKeyName = ""

func (t *machineState) autoCreateBlockKey(name string) []byte {
	return t.storeKey(autoCreateBlockKeySpace, []byte(name))
}

// ValidateAutoCreateBlocks checks the topic names and reasons in one BlockAutoCreate command. The
// error is an *InvalidError.
func ValidateAutoCreateBlocks(blocks []*metav1.AutoCreateBlock) error {
	if len(blocks) > AutoCreateBlocksPerCommandMax {
		return invalidFieldErrorf("blocks", "one request can block at most %d topic names",
			AutoCreateBlocksPerCommandMax)
	}

	for _, block := range blocks {
		if err := ValidateTopicName(block.GetName()); err != nil {
			return err
		}
		if n := len(block.GetReason()); n > AutoCreateBlockReasonBytesMax {
			return invalidFieldErrorf("reason",
				"the reason for blocking topic %s is %d bytes long, but the limit is %d bytes",
				block.GetName(), n, AutoCreateBlockReasonBytesMax)
		}
	}

	return nil
}

// blockAutoCreate adds topic names to the list of names that must not be auto-created. If that
// changes nothing, the outcome is raftcore.Duplicate.
func (m *topicCommandHandler) blockAutoCreate(c *metav1.BlockAutoCreate, b *store.Batch) raftcore.Outcome {
	if err := ValidateAutoCreateBlocks(c.GetBlocks()); err != nil {
		return refusedOutcome(err)
	}

	next := m.state.autoCreateBlocks
	changed := false
	next.Listed = slices.Clone(next.Listed)
	for _, block := range c.GetBlocks() {
		_, exists := m.state.TopicByName(block.GetName())
		switch i, listed := next.search(block.GetName()); {
		case exists, listed && next.Listed[i].GetReason() == block.GetReason() && next.Listed[i].GetIdleSinceMs() == 0:
			continue
		case listed: // also restarts the block's expiry
			next.Listed[i] = block
		case len(next.Listed) < AutoCreateBlocksMax:
			next.Listed = slices.Insert(next.Listed, i, block)
		case next.Overflowed && next.overflowIdleSinceMillis == 0:
			continue
		default:
			next.Overflowed, next.overflowIdleSinceMillis = true, 0
			block = &metav1.AutoCreateBlock{Name: blocklistOverflowKeyName}
		}

		putProtoMessage(b, m.autoCreateBlockKey(block.GetName()), block)
		changed = true
	}

	if !changed {
		return raftcore.Outcome{Verdict: raftcore.Duplicate}
	}

	m.state = withAutoCreateBlocks(m.state, next)
	return raftcore.Outcome{}
}

// unblockAutoCreate allows auto-creation again for one topic name, or for all names. The outcome's
// Value is an int: the number of names that were removed from the list of blocked names.
func (m *topicCommandHandler) unblockAutoCreate(c *metav1.UnblockAutoCreate, b *store.Batch) raftcore.Outcome {
	before := m.state.autoCreateBlocks
	switch {
	case c.GetAll() && (before.Overflowed || len(before.Listed) > 0):
		for _, block := range before.Listed {
			b.Delete(m.autoCreateBlockKey(block.GetName()))
		}
		b.Delete(m.autoCreateBlockKey(blocklistOverflowKeyName))
		m.state = withAutoCreateBlocks(m.state, AutoCreateBlocks{})
	case before.Lists(c.GetName()):
		m.removeAutoCreateBlock(c.GetName(), b)
	default:
		return raftcore.Outcome{Verdict: raftcore.Duplicate, Value: 0}
	}
	return raftcore.Outcome{Value: len(before.Listed) - len(m.state.autoCreateBlocks.Listed)}
}

// removeAutoCreateBlock removes a topic name from the list of names that must not be auto-created,
// if it is listed.
func (m *topicCommandHandler) removeAutoCreateBlock(name string, b *store.Batch) {
	next := m.state.autoCreateBlocks
	if i, listed := next.search(name); listed {
		next.Listed = slices.Delete(slices.Clone(next.Listed), i, i+1)
		m.state = withAutoCreateBlocks(m.state, next)
		b.Delete(m.autoCreateBlockKey(name))
	}
}

// loadAutoCreateBlocks loads the topic names that must not be auto-created. It cannot use
// loadKeySpace, because these keys end in a name instead of IDs.
func (m *stateLoader) loadAutoCreateBlocks(v store.View) error {
	var bad error
	first := m.storeKey(autoCreateBlockKeySpace, nil)
	err := v.Scan(first, m.storeKey(autoCreateBlockKeySpace+1, nil), false, func(key, value []byte) bool {
		bad = m.loadAutoCreateBlock(string(key[len(first):]), value)
		return bad == nil
	})
	if err != nil {
		return fmt.Errorf("metadata: read the topic names whose auto-creation is blocked: %w", err)
	}
	return bad
}

func (m *stateLoader) loadAutoCreateBlock(name string, value []byte) error {
	block := new(metav1.AutoCreateBlock)
	if err := decodeStoredMessage(value, block); err != nil {
		return fmt.Errorf("decode the auto-creation block of topic %.80q: %w", name, err)
	}

	if block.GetName() != name {
		return corruptErrorf("the auto-creation block of topic %.80q is stored under the wrong database key, %.80q",
			block.GetName(), name)
	}

	m.state.autoCreateBlocks.addRecord(block) // safe to modify: the state is not shared yet
	return nil
}

package coordinator

import (
	"errors"
	"maps"
	"slices"

	coordinatorv1 "github.com/multiraftd/multiraftd/proto/multiraft/coordinator/v1"
)

const (
	// changedKeysMax limits the keys that change between two rounds of ChangesRequests.
	changedKeysMax = 50_000
	// changesPerPageMax limits how long a ChangesRequest blocks the replica.
	changesPerPageMax = 2000
)

// ErrChangesLost means that the caller of a ChangesRequest must start again with BeginTracking, because
// the leader has changed or too many keys have.
var ErrChangesLost = errors.New("the coordinator has not tracked all changes")

// ChangesMode selects the keys that a ChangesRequest returns.
type ChangesMode uint8

const (
	// ContinueTracking returns the next page of the current round. If the round has ended, it starts
	// one with the keys that have changed since the previous round began.
	ContinueTracking ChangesMode = iota
	// ListAllKeys starts a round with every stored key.
	ListAllKeys
	// BeginTracking is ListAllKeys for a new caller. The replica confirms its leadership first.
	BeginTracking
)

// ChangesRequest asks for one page of changed consumer groups and committed offsets, with their
// current values. Only one caller can track a coordinator. Offsets in an open transaction are not
// changes yet. Except with BeginTracking, the request does not wake an idle Raft group.
type ChangesRequest struct {
	Mode  ChangesMode
	Reply func(ChangesPage, error)
}

// ChangesPage is the response to ChangesRequest.
type ChangesPage struct {
	Changes []Change
	HasMore bool // the round continues
}

// ChangeKey identifies a committed offset, or with the zero Partition a consumer group.
type ChangeKey struct {
	Group string
	Partition
}

// IsGroup reports whether the key identifies a consumer group. No topic has the ID 0.
func (k ChangeKey) IsGroup() bool { return k.TopicID == 0 }

// Change holds the current value of a key. Both values are nil if the key has been deleted. The caller
// must not modify them.
type Change struct {
	ChangeKey
	Offset *coordinatorv1.Committed
	// Generation presents every consumer group as a classic one.
	Generation *coordinatorv1.Generation
}

// changeTracker holds the changed keys on a leader. It is not replicated or stored.
type changeTracker struct {
	// changedByGroup stores each group ID once, although every command has its own copy.
	changedByGroup map[string]map[Partition]struct{}
	changedCount   int
	round          []ChangeKey // the keys that the current round has yet to return
}

// trackChange records that a key has changed. At the limit, it ends the tracking.
func (m *StateMachine) trackChange(group string, p Partition) {
	t := m.changes
	if t == nil {
		return
	}

	changed := t.changedByGroup[group]
	if changed == nil {
		changed = map[Partition]struct{}{}
		t.changedByGroup[group] = changed
	}
	if _, isKnown := changed[p]; !isKnown {
		changed[p] = struct{}{}
		t.changedCount++
	}

	if t.changedCount > changedKeysMax {
		m.changes = nil
	}
}

// Refuse implements Request.
func (r *ChangesRequest) Refuse(err error) { r.Reply(ChangesPage{}, err) }

func (r *ChangesRequest) serveOnCoordinator(c *Coordinator) {
	m := c.stateMachine
	switch {
	case m.changes == nil && r.Mode != BeginTracking:
		r.Refuse(ErrChangesLost)
		return
	case r.Mode != ContinueTracking:
		m.changes = newChangeTracker(m.storedKeys())
	case len(m.changes.round) == 0 && m.changes.changedCount > 0:
		m.changes = newChangeTracker(m.changes.changedKeys())
	}

	t := m.changes
	count := min(len(t.round), changesPerPageMax)
	page := ChangesPage{HasMore: count < len(t.round)}
	for _, key := range t.round[:count] {
		page.Changes = append(page.Changes, c.currentValue(key))
	}

	t.round = t.round[count:]
	if !page.HasMore {
		t.round = nil
	}
	r.Reply(page, nil)
}

func newChangeTracker(round []ChangeKey) *changeTracker {
	return &changeTracker{changedByGroup: map[string]map[Partition]struct{}{}, round: round}
}

func (t *changeTracker) changedKeys() (keys []ChangeKey) {
	for group, changed := range t.changedByGroup { // keys are independent, so order does not matter
		for p := range changed { // keys are independent, so order does not matter
			keys = append(keys, ChangeKey{group, p})
		}
	}
	return keys
}

func (m *StateMachine) storedKeys() []ChangeKey {
	keys := make([]ChangeKey, 0, len(m.groups)+m.committedOffsetCount)
	for id, g := range m.groups { // keys are independent, so order does not matter
		keys = append(keys, ChangeKey{Group: id})
		for p := range g.offsets { // keys are independent, so order does not matter
			keys = append(keys, ChangeKey{id, p})
		}
	}
	return keys
}

func (c *Coordinator) currentValue(key ChangeKey) Change {
	change := Change{ChangeKey: key}
	switch g := c.stateMachine.groups[key.Group]; {
	case g == nil:
	case !key.IsGroup():
		change.Offset = g.offsets[key.Partition]
	case g.generation == nil:
		change.Generation = &coordinatorv1.Generation{}
	case g.generation.GetBalanced():
		change.Generation = c.asClassicGeneration(g)
	default:
		change.Generation = g.generation
	}
	return change
}

func (c *Coordinator) asClassicGeneration(g *storedGroup) *coordinatorv1.Generation {
	classic := &coordinatorv1.Generation{
		Number:       g.generation.GetNumber(),
		ProtocolType: consumerProtocolType,
		Protocol:     g.generation.GetProtocol(),
	}

	topics := c.currentTopics()
	for _, id := range slices.Sorted(maps.Keys(g.consumers)) {
		m := AsClassicMember(g.consumers[id], func(id uint64) (string, bool) {
			t, ok := topics.ByID(id)
			return t.Name, ok
		})
		m.SessionMs = c.limits.SessionMillis
		classic.Members = append(classic.Members, m)
	}
	return classic
}

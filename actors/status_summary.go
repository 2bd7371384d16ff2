package actors

import (
	"sync"

	"github.com/multiraftd/multiraftd/raftcore"
)

// StatusSummary is a summary of a replica's Status. It holds the few fields that the router tracks for
// every replica, and it rarely changes.
type StatusSummary struct {
	Leads   uint64 // the term in which the replica is leader, or 0
	Failed  bool
	Stalled bool
	Corrupt bool // the replica has corrupt data, and still runs or may be repaired
	// OutsideISR changes when a leader's NodesOutsideISR does.
	OutsideISR uint64
}

// Summarize returns a summary of s. It returns the zero value if s is nil, as it is before the
// replica has opened.
func (s *Status) Summarize() StatusSummary {
	if s == nil {
		return StatusSummary{}
	}
	st := StatusSummary{Failed: s.Failure != "", Stalled: s.Stalled, Corrupt: s.Damage != "" && !s.Retired()}
	if s.Role == raftcore.Leader && !st.Failed {
		st.Leads, st.OutsideISR = s.Term, s.outsideISRMask()
	}
	return st
}

// Changes collects the IDs of the Raft groups whose status summary (StatusSummary) has changed since the
// last Take. Without it, the router would have to poll thousands of replicas several times per
// second, which costs as much as handling their records. The zero value is ready to use, and a nil
// Changes records nothing.
type Changes struct {
	mu     sync.Mutex
	groups []raftcore.GroupID
}

// Take returns the IDs of the changed Raft groups, possibly with duplicates, and clears the list. A
// replica publishes its new Status before it adds its ID, so the caller always sees the new Status.
func (c *Changes) Take() []raftcore.GroupID {
	c.mu.Lock()
	defer c.mu.Unlock()
	groups := c.groups
	c.groups = nil
	return groups
}

func (c *Changes) recordIfSummaryChanged(before, after *Status) {
	if c == nil || before.Summarize() == after.Summarize() {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.groups = append(c.groups, after.Group)
}

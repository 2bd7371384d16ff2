package actors

import (
	"sync"

	"github.com/multiraftd/multiraftd/raftcore"
)

// Standing is the part of a Status that who looks after all replicas of a node asks for. It rarely changes.
type Standing struct {
	Leads   uint64 // the term in which the replica leads; 0 = it does not
	Failed  bool
	Stalled bool
	Corrupt bool // the replica has corrupt data and is not retired
}

// Standing returns the replica's, which before it has opened is the zero value.
func (s *Status) Standing() Standing {
	if s == nil {
		return Standing{}
	}
	st := Standing{Failed: s.Failure != "", Stalled: s.Stalled, Corrupt: s.Damage != "" && !s.Retired()}
	if s.Role == raftcore.Leader && !st.Failed {
		st.Leads = s.Term
	}
	return st
}

// Changes are the groups whose replicas on a node have another Standing since Take: looking at the boards of thousands several times
// a second would take as long as their records do. The zero value is ready; a nil one takes no notes.
type Changes struct {
	mu     sync.Mutex
	groups []raftcore.GroupID
}

// Take returns the groups, some perhaps twice. Their boards show the change, or a later one.
func (c *Changes) Take() []raftcore.GroupID {
	c.mu.Lock()
	defer c.mu.Unlock()
	groups := c.groups
	c.groups = nil
	return groups
}

func (c *Changes) note(before, after *Status) {
	if c == nil || before.Standing() == after.Standing() {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.groups = append(c.groups, after.Group)
}

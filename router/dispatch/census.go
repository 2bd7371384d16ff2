package dispatch

import (
	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/raftcore"
)

// census is what the Router wants to know of all replicas here several times a second, in ascending order of groups. It looks at the
// boards only when one of them has noted a change.
type census struct {
	changes *actors.Changes // of the boards of all replicas here
	due     bool            // replicas have come or gone, or nobody has looked yet

	led     []ledHere
	failed  []*Hosted
	corrupt []*Hosted
	stalled bool
}

// ledHere is a replica that leads, and in which term.
type ledHere struct {
	*Hosted
	term uint64
}

// counted returns the latest census. A replica may have changed since: its board says so.
func (r *roster) counted() *census {
	c := &r.census
	if changed := c.changes.Take(); len(changed) == 0 && !c.due {
		return c
	}
	c.led, c.failed, c.due, c.stalled = c.led[:0], c.failed[:0], false, false
	c.corrupt = nil
	for _, g := range r.ids {
		h := r.groups[g]
		s := h.Board.Load().Standing()
		c.stalled = c.stalled || s.Stalled
		if s.Corrupt {
			c.corrupt = append(c.corrupt, h)
		}
		if s.Failed {
			c.failed = append(c.failed, h)
		} else if s.Leads != 0 {
			c.led = append(c.led, ledHere{h, s.Leads})
		}
	}
	clear(c.led[len(c.led):cap(c.led)])
	clear(c.failed[len(c.failed):cap(c.failed)])
	return c
}

// leads returns the term in which a replica leads a partition; 0 = it does not.
func leads(h *Hosted) uint64 {
	if h.Group == raftcore.MetadataGroup {
		return 0
	}
	return h.Board.Load().Standing().Leads
}

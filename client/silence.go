package client

import (
	"slices"
	"strings"
	"time"
)

const (
	silenceToldAfter = 3 * time.Second // an election, or a restart of a node among others, passes without a word
	silenceToldEvery = time.Minute
)

// silence is since when no address has answered; the zero value = some have. It is told once in a while, to those who wait
// without a limit: they would not know for what.
type silence struct {
	since, told time.Time
}

// tell logs that no node answers, or that one does again. op is what waits for it.
func (c *rpcClient) tell(op string, now time.Time) {
	since, due, over := c.dir.news(now)
	switch {
	case over:
		c.cfg.Logger.Info("multiraftd: the cluster is reachable again")
	case due:
		c.cfg.Logger.Warn("multiraftd: no node is reachable; retrying", "call", op, "for", now.Sub(since).Round(time.Second), "asked", c.dir.answers())
	}
}

// news says whether there is something to tell, and takes it for told.
func (d *directory) news(now time.Time) (since time.Time, due, over bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	s := &d.silence
	switch {
	case s.since.IsZero():
		over = !s.told.IsZero()
		s.told = time.Time{}
	case now.Sub(s.since) >= silenceToldAfter && now.Sub(s.told) >= silenceToldEvery:
		due = true
		s.told = now
	}
	return s.since, due, over
}

// explain says of a call that no node has answered who was asked, what became of it there, and what to look at.
func (d *directory) explain(e *Error) *Error {
	answers := d.answers()
	if e.Reason != "" || answers == "" {
		return e
	}
	told := *e
	told.Message = "no node is reachable: " + answers + "; check that the nodes are running and that each address is a node's client address"
	return &told
}

// answers is what came instead of one from each address, as "a:1, b:1: connection refused; c:1: no such host"; nothing when
// an address is in good standing.
func (d *directory) answers() string {
	d.mu.Lock()
	defer d.mu.Unlock()
	var whys []string
	at := map[string][]string{}
	for _, addr := range d.all() {
		o, down := d.down[addr]
		if !down {
			return ""
		}
		if !slices.Contains(whys, o.why) {
			whys = append(whys, o.why)
		}
		at[o.why] = append(at[o.why], addr)
	}
	for i, why := range whys {
		whys[i] = strings.Join(at[why], ", ") + ": " + why
	}
	return strings.Join(whys, "; ")
}

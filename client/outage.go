package client

import (
	"slices"
	"strings"
	"time"
)

const (
	// outageLogDelay is long enough that an election or the restart of one node is not logged.
	outageLogDelay    = 3 * time.Second
	outageLogInterval = time.Minute
)

// clusterOutage tracks a period in which no address responds; since is zero outside such a period.
// The outage is logged periodically, so that the user can see why a call without a deadline blocks.
type clusterOutage struct {
	since, loggedAt time.Time
}

// logOutage logs that no node is reachable, or that the cluster is reachable again, if such a
// message is due. op is the operation that is waiting.
func (c *rpcClient) logOutage(op string, now time.Time) {
	since, due, over := c.addrs.checkOutage(now)
	switch {
	case over:
		c.cfg.Logger.Info("multiraftd: the cluster is reachable again")
	case due:
		c.cfg.Logger.Warn("multiraftd: no node is reachable; retrying", "call", op, "for", now.Sub(since).Round(time.Second), "asked", c.addrs.failureSummary())
	}
}

// checkOutage returns the start of the current outage, whether a warning is due, and whether a
// logged outage has ended. It assumes that the caller logs the result.
func (d *addressBook) checkOutage(now time.Time) (since time.Time, due, over bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	s := &d.outage
	switch {
	case s.since.IsZero():
		over = !s.loggedAt.IsZero()
		s.loggedAt = time.Time{}
	case now.Sub(s.since) >= outageLogDelay && now.Sub(s.loggedAt) >= outageLogInterval:
		due = true
		s.loggedAt = now
	}
	return s.since, due, over
}

// explain extends a transport error with the addresses that were tried, their errors and advice. It
// returns e unchanged unless all addresses have failed.
func (d *addressBook) explain(e *Error) *Error {
	summary := d.failureSummary()
	if e.Reason != "" || summary == "" {
		return e
	}
	explained := *e
	explained.Message = "no node is reachable: " + summary + "; check that the nodes are running and that each address is a node's client address"
	return &explained
}

// failureSummary returns the last error of every address, for example "a:1, b:1: connection
// refused; c:1: no such host". It returns "" if any address is healthy.
func (d *addressBook) failureSummary() string {
	d.mu.Lock()
	defer d.mu.Unlock()
	var messages []string
	addrsByMessage := map[string][]string{}
	for _, addr := range d.all() {
		o, down := d.down[addr]
		if !down {
			return ""
		}
		if !slices.Contains(messages, o.message) {
			messages = append(messages, o.message)
		}
		addrsByMessage[o.message] = append(addrsByMessage[o.message], addr)
	}
	for i, message := range messages {
		messages[i] = strings.Join(addrsByMessage[message], ", ") + ": " + message
	}
	return strings.Join(messages, "; ")
}

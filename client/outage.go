package client

import (
	"slices"
	"strings"
	"time"
)

const (
	// outageLogDelay is how long an outage must last before it is logged. It is long enough to
	// ignore an election or the restart of one node.
	outageLogDelay    = 3 * time.Second
	outageLogInterval = time.Minute
)

// clusterOutage tracks a period in which no node responds. startedAt is zero while there is no
// outage. The outage is logged periodically, so that the user can see why a call without a deadline
// blocks.
type clusterOutage struct {
	startedAt, loggedAt time.Time
}

// logOutage logs a rate-limited warning while no node is reachable, and one message when the
// cluster is reachable again. op names the operation that is waiting.
func (c *rpcClient) logOutage(op string, now time.Time) {
	since, due, over := c.addressBook.nextOutageLogEvent(now)
	switch {
	case over:
		c.cfg.Logger.Info("multiraftd: the cluster is reachable again")
	case due:
		c.cfg.Logger.Warn("multiraftd: no node is reachable; retrying",
			"call", op, "for", now.Sub(since).Round(time.Second), "asked", c.addressBook.failureSummary())
	}
}

// nextOutageLogEvent decides what the caller must log about an outage, a period in which no node
// responds. warn is true if a warning about the ongoing outage is due. ended is true if an outage
// that was logged has just ended. Each event is returned only once.
func (d *addressBook) nextOutageLogEvent(now time.Time) (startedAt time.Time, warn, ended bool) {
	d.mu.Lock()
	defer d.mu.Unlock()

	s := &d.outage
	switch {
	case s.startedAt.IsZero():
		ended = !s.loggedAt.IsZero()
		s.loggedAt = time.Time{}
	case now.Sub(s.startedAt) >= outageLogDelay && now.Sub(s.loggedAt) >= outageLogInterval:
		warn = true
		s.loggedAt = now
	}

	return s.startedAt, warn, ended
}

// withOutageDetails makes the transport error e more informative if every node address has failed.
// It adds the error of each address and troubleshooting advice. In any other case it returns e
// unchanged.
func (d *addressBook) withOutageDetails(e *Error) *Error {
	summary := d.failureSummary()
	if e.Reason != "" || summary == "" {
		return e
	}
	explained := *e
	explained.Message = "no node is reachable: " + summary +
		"; check that the nodes are running and that each address is a node's client address " +
		"(--client-addr, with port 7071 by default), not its Kafka address"
	return &explained
}

// failureSummary returns the last error of every address, for example "a:1, b:1: connection
// refused; c:1: no such host". It returns "" if any address is healthy.
func (d *addressBook) failureSummary() string {
	d.mu.Lock()
	defer d.mu.Unlock()

	var messages []string
	addrsByMessage := map[string][]string{}
	for _, addr := range d.allAddrs() {
		o, down := d.failedAddrs[addr]
		if !down {
			return ""
		}
		if !slices.Contains(messages, o.lastError) {
			messages = append(messages, o.lastError)
		}
		addrsByMessage[o.lastError] = append(addrsByMessage[o.lastError], addr)
	}

	for i, message := range messages {
		messages[i] = strings.Join(addrsByMessage[message], ", ") + ": " + message
	}
	return strings.Join(messages, "; ")
}

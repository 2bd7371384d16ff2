package node

import "github.com/multiraftd/multiraftd/transport"

// countMessageLosses implements dispatch.Config.MessageLosses. A connection delivers every frame in
// order until it breaks, so a message is lost only with a connection or in a send queue. A status
// report that a newer one replaces is lost too, because the newer one omits unchanged leaders.
func countMessageLosses(c *transport.Counters) uint64 {
	losses := c.ConnectionsOpened.Load() + c.ConnectionsLost.Load() + c.ConnectFailures.Load() +
		c.NodeReportsCoalesced.Load()

	c.Each(func(name, _, _, _ string, v uint64) {
		if name == "transport_controls_dropped_total" || name == "transport_reports_dropped_total" {
			losses += v
		}
	})
	return losses
}

package transport

import (
	"cmp"
	"slices"
	"time"
)

// Link is the state of this node's link to one peer.
type Link struct {
	Node uint64
	// Relay is the node that relays the open stream to the peer, or 0.
	Relay uint64
	// RoundTrip is measured on the stream from the peer, and includes the time that data waits in
	// that connection. It is 0 if unknown.
	RoundTrip time.Duration
	// LossPercent is the share of the packets to the peer that were retransmitted between the last two
	// pings. It is 0 if unknown.
	LossPercent uint32
}

// Links returns the links to all peers, sorted by node ID.
func (t *Transport) Links() (links []Link) {
	for node, p := range *t.peers.Load() {
		link := Link{Node: node, RoundTrip: p.roundTrips.read(roundTripExpiryPings * t.cfg.PingInterval)}
		if r := p.route.Load(); r != nil {
			link.Relay, link.LossPercent = r.relay, r.packetLoss.read()
		}
		links = append(links, link)
	}

	slices.SortFunc(links, func(a, b Link) int { return cmp.Compare(a.Node, b.Node) })
	return links
}

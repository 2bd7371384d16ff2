package node

import "strconv"

func collectPeersConnected(s *scrapeSnapshot, f emitSeriesFunc) {
	s.nodeMetrics.peerTransport.EachPeer(func(node uint64, connected bool, _ int) {
		f(boolToFloat(connected), strconv.FormatUint(node, 10))
	})
}

func collectPeerQueueBytes(s *scrapeSnapshot, f emitSeriesFunc) {
	s.nodeMetrics.peerTransport.EachPeer(func(node uint64, _ bool, bytes int) {
		f(float64(bytes), strconv.FormatUint(node, 10))
	})
}

func collectPeersRelayed(s *scrapeSnapshot, f emitSeriesFunc) {
	for _, link := range s.nodeMetrics.peerTransport.Links() {
		f(boolToFloat(link.Relay != 0), strconv.FormatUint(link.Node, 10))
	}
}

func collectPeerRoundTrips(s *scrapeSnapshot, f emitSeriesFunc) {
	for _, link := range s.nodeMetrics.peerTransport.Links() {
		f(link.RoundTrip.Seconds(), strconv.FormatUint(link.Node, 10))
	}
}

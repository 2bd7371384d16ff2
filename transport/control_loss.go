package transport

// TakeControlLoss reports whether a control message to a node may have been lost since the last call
// for that node. It returns true while the node is disconnected, and once more after it reconnects.
func (t *Transport) TakeControlLoss(node uint64) bool {
	p := (*t.peers.Load())[node]
	return p == nil || !p.isConnected() || p.mayHaveLostControls.Swap(false)
}

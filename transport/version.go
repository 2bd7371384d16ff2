package transport

import (
	"fmt"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
)

// RequireClusterVersion disconnects the nodes whose build does not support cluster version v (a
// version of the storage and replication formats), and rejects their reconnects. Such nodes would
// silently skip data that they cannot parse. No frame is sent to them after RequireClusterVersion
// returns. The required version never decreases.
func (t *Transport) RequireClusterVersion(v uint32) {
	t.mu.Lock()
	defer t.mu.Unlock()

	t.requiredClusterVersion.Store(max(t.requiredClusterVersion.Load(), v))
	for _, x := range t.inboundStreams { // the streams are independent, so the order does not matter
		if x.clusterVersion < v {
			x.closeRequested.close()
		}
	}

	for _, p := range *t.peers.Load() {
		// Wake the sender goroutine so that it checks the peer's version again.
		p.queue.wakeSenderIf(true)
	}
}

// checkPeerClusterVersion returns an error if the version in the node's handshake is lower than the
// required cluster version.
func (t *Transport) checkPeerClusterVersion(node uint64, peerVersion uint32) error {
	if required := t.requiredClusterVersion.Load(); peerVersion < required {
		return fmt.Errorf("%w: the cluster version is %d, which the multiraftd build on node %d does not support",
			ErrPeerVersionTooOld, required, node)
	}
	return nil
}

// admitHandshake validates the cluster version and the node identity in a handshake, and records
// that identity.
func (t *Transport) admitHandshake(s *localNodeState, h *raftv1.Handshake) error {
	if err := t.checkPeerClusterVersion(h.GetHeader().GetFromNode(), h.GetVersion()); err != nil {
		return err
	}
	return s.peerIdentities.admitHandshake(h)
}

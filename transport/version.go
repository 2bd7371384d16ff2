package transport

import (
	"fmt"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
)

// RequireVersion ends the Exchanges with nodes whose build does not know a version of the cluster, and lets none of them back:
// they would skip what they can't read. When it returns no frame goes to one of them any more. What is required never falls.
func (t *Transport) RequireVersion(v uint32) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.required.Store(max(t.required.Load(), v))
	for _, x := range t.inbound { // each by itself: the order does not matter
		if x.version < v {
			x.superseded.close()
		}
	}
	for _, p := range *t.peers.Load() {
		p.queue.signal(true) // it looks at the version before it sleeps again
	}
}

// checkVersion refuses who knows less than what is required. known is what its handshake says.
func (t *Transport) checkVersion(node uint64, known uint32) error {
	if required := t.required.Load(); known < required {
		return fmt.Errorf("%w: the cluster version is %d, which the multiraftd build on node %d does not support", ErrOldBuild, required, node)
	}
	return nil
}

// admit judges a handshake by everything that this node knows.
func (t *Transport) admit(s *session, h *raftv1.Handshake) error {
	if err := t.checkVersion(h.GetHeader().GetFromNode(), h.GetVersion()); err != nil {
		return err
	}
	return s.incarnations.admit(h)
}

package transport

import (
	"bytes"
	"fmt"
	"sync"

	"google.golang.org/protobuf/proto"

	"github.com/multiraftd/multiraftd/internal/lineage"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
)

// peerIdentityTracker records the latest incarnation (process run) of each node that has completed
// a handshake. It validates new handshakes against that record and the cluster metadata. See
// invariant 19 in docs/internals/invariants.md.
//
// The sender of a unary call is validated but not recorded. Otherwise a test client that claims to
// be node 2 could lock out the real node 2.
//
// An unknown peer is a node that is not in the metadata and has no known address, such as a node
// that is joining. Unknown peers are recorded only while they are connected, and their number is
// limited, so they cannot lock out other nodes.
type peerIdentityTracker struct {
	self       Identity
	lookupNode NodeLookupFunc
	// hasAddress reports whether this node has been given the address of node. If so, node counts
	// as a known peer even if it is not in the cluster metadata yet.
	hasAddress func(node uint64) bool

	mu                 sync.Mutex
	lastIdentityByNode map[uint64]processIdentity
}

type processIdentity struct {
	bootHistory lineage.Start
	dataDirID   string
}

func newPeerIdentityTracker(
	self Identity, lookupNode NodeLookupFunc, hasAddress func(uint64) bool,
) *peerIdentityTracker {
	return &peerIdentityTracker{
		self:               self,
		lookupNode:         lookupNode,
		hasAddress:         hasAddress,
		lastIdentityByNode: make(map[uint64]processIdentity),
	}
}

func (s *peerIdentityTracker) isUnknownPeer(node uint64) bool {
	_, registered := s.lookupNode(node)
	return !registered && !s.hasAddress(node)
}

// untrackIfUnknownPeer discards what the tracker has recorded about node, unless the node has a
// known address or is in the cluster metadata. Known nodes stay recorded, so that the tracker can
// detect when one restarts from an outdated data directory.
func (s *peerIdentityTracker) untrackIfUnknownPeer(node uint64) {
	if s.isUnknownPeer(node) {
		s.untrack(node)
	}
}

func (s *peerIdentityTracker) untrack(node uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.lastIdentityByNode, node)
}

// admitHandshake validates a handshake, and records it as coming from the node's latest process
// run.
func (s *peerIdentityTracker) admitHandshake(h *raftv1.Handshake) error {
	if err := s.checkHandshake(h); err != nil {
		return err
	}

	node := h.GetHeader().GetFromNode()
	claim := identityFromHeader(h.GetHeader(), h.GetStoreId())
	claim.bootHistory.Earlier = h.GetEarlierBootIds()
	registered, err := s.checkAgainstMetadata(node, claim)
	if err != nil {
		return err
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	seen, ok := s.lastIdentityByNode[node]
	if !ok && len(s.lastIdentityByNode) >= trackedNodesMax && s.isUnknownPeer(node) {
		return fmt.Errorf("%w: the limit is %d nodes", ErrTooManyNodes, trackedNodesMax)
	}

	// Check that the handshake is consistent with the node's previous one. Skip the check if the
	// cluster metadata confirms the new handshake, because the previous one may have come from an
	// impostor.
	if ok && registered != matchesDataDirAndBootID &&
		!(registered == matchesDataDirOnly && seen.dataDirID != claim.dataDirID) {
		if err := checkAgainstPreviousHandshake(node, seen, claim); err != nil {
			return err
		}
	}

	// Do not store the IDs of the peer's earlier process starts. Only the checks above need them.
	claim.bootHistory.Earlier = nil
	s.lastIdentityByNode[node] = claim
	return nil
}

// checkUnaryCallHeader validates the header of a unary call.
func (s *peerIdentityTracker) checkUnaryCallHeader(h *raftv1.Header) error {
	if err := s.checkSenderIDs(h); err != nil {
		return err
	}

	node := h.GetFromNode()
	claim := identityFromHeader(h, "")
	registered, err := s.checkAgainstMetadata(node, claim)
	if err != nil {
		return err
	}

	s.mu.Lock()
	seen, ok := s.lastIdentityByNode[node]
	s.mu.Unlock()

	if !ok || registered == matchesDataDirAndBootID {
		return nil
	}
	return checkAgainstPreviousHandshake(node, seen, claim)
}

func (s *peerIdentityTracker) checkHandshake(h *raftv1.Handshake) error {
	if err := s.checkSenderIDs(h.GetHeader()); err != nil {
		return err
	}
	if h.GetStoreId() == "" {
		return fmt.Errorf("%w: the peer's handshake has no data directory ID (store_id)", ErrMalformedPeerMessage)
	}
	if n := proto.Size(h); n > handshakeBytesMax {
		return fmt.Errorf("%w: the handshake has %d bytes, but the limit is %d",
			ErrMalformedPeerMessage, n, handshakeBytesMax)
	}

	if !(lineage.Start{Earlier: h.GetEarlierBootIds()}).Valid() {
		return fmt.Errorf(
			"%w: the peer's restart history (earlier_boot_ids) is invalid: "+
				"expected at most %d IDs of %d bytes each", ErrMalformedPeerMessage, lineage.EarlierMax, bootIDBytes)
	}

	if h.GetToNode() != s.self.NodeID {
		return fmt.Errorf("%w: the handshake is addressed to node %d (to_node), but this is node %d",
			ErrWrongNode, h.GetToNode(), s.self.NodeID)
	}
	return nil
}

func (s *peerIdentityTracker) checkSenderIDs(h *raftv1.Header) error {
	switch {
	case h == nil:
		return fmt.Errorf("%w: the header that identifies the sending node is missing", ErrMalformedPeerMessage)
	case h.GetClusterId() != s.self.ClusterID:
		return fmt.Errorf("%w: the peer is in cluster %.40q (header.cluster_id), but this node is in cluster %q",
			ErrWrongCluster, h.GetClusterId(), s.self.ClusterID)
	case h.GetFromNode() == 0:
		return fmt.Errorf("%w: the sender's node ID (header.from_node) must not be 0", ErrMalformedPeerMessage)
	case h.GetStartNumber() == 0:
		return fmt.Errorf("%w: the number of times the peer has started (header.start_number) must not be 0",
			ErrMalformedPeerMessage)
	case len(h.GetBootId()) != bootIDBytes:
		return fmt.Errorf(
			"%w: the ID that the peer generated at startup (header.boot_id) has %d bytes, but must have %d",
			ErrMalformedPeerMessage, len(h.GetBootId()), bootIDBytes)
	case h.GetFromNode() == s.self.NodeID:
		return fmt.Errorf("%w: the peer claims node ID %d (header.from_node), which is this node's own ID",
			ErrWrongNode, s.self.NodeID)
	}
	return s.self.checkRecoveryCount(h.GetFromNode(), h.GetRecovery())
}

// checkRecoveryCount rejects a node that has been through a different number of disaster recoveries
// than this node. The node with the lower number was left out of a recovery, so its data is
// invalid.
func (id *Identity) checkRecoveryCount(node, recovery uint64) error {
	switch {
	case recovery < id.DisasterRecoveryCount:
		return fmt.Errorf("%w: node %d uses a data directory from before the cluster's disaster recovery",
			ErrPeerMissedRecovery, node)
	case recovery > id.DisasterRecoveryCount:
		return fmt.Errorf(
			"%w: peer node %d has data from after the disaster recovery, but this node has data from before it",
			ErrLocalNodeMissedRecovery, node)
	}
	return nil
}

// identityMatchLevel describes how much of the identity in a peer's handshake matches the cluster
// metadata.
type identityMatchLevel int

const (
	matchesNothing identityMatchLevel = iota
	// matchesDataDirOnly means that the peer has the data directory ID that the cluster metadata
	// expects, but the metadata has not yet recorded that the peer's current process has started.
	matchesDataDirOnly
	// matchesDataDirAndBootID means that the cluster metadata has recorded the peer's current
	// process: the data directory ID, the number of process starts and the random ID of this start
	// (boot ID) all match.
	matchesDataDirAndBootID
)

// checkAgainstMetadata validates the identity that a peer claims against the cluster metadata, and
// returns how much of it matches.
func (s *peerIdentityTracker) checkAgainstMetadata(node uint64, claim processIdentity) (identityMatchLevel, error) {
	r, ok := s.lookupNode(node)
	switch {
	case !ok:
		return matchesNothing, nil
	case r.DataDirID != "" && claim.dataDirID != "" && claim.dataDirID != r.DataDirID:
		return matchesNothing, fmt.Errorf("%w: node %d is registered with data directory ID %s, but sent ID %.40q",
			ErrWrongDataDir, node, r.DataDirID, claim.dataDirID)
	case claim.bootHistory.Number < r.BootHistory.Number:
		return matchesNothing, fmt.Errorf("%w: according to the cluster metadata, node %d has been started %d times, "+
			"but its data directory records only %d starts",
			ErrOutdatedDataDir, node, r.BootHistory.Number, claim.bootHistory.Number)
	case claim.dataDirID != "" && !claim.bootHistory.Follows(r.BootHistory),
		claim.bootHistory.ForkedFrom(r.BootHistory):
		return matchesNothing, copiedDataDirError(node, r.BootHistory, claim.bootHistory)
	case r.DataDirID == "":
		return matchesNothing, nil
	// The peer has been started as many times as the metadata records, so this is the registered
	// process. A different boot ID would have been rejected above as a copied data directory.
	case len(r.BootHistory.ID) > 0 && claim.bootHistory.Number == r.BootHistory.Number:
		return matchesDataDirAndBootID, nil
	}
	return matchesDataDirOnly, nil
}

func copiedDataDirError(node uint64, known, claim lineage.Start) error {
	return fmt.Errorf("%w: node %d has also run from another copy of this data directory (the other copy was started "+
		"%d times, this copy %d times)", ErrCopiedDataDir, node, known.Number, claim.Number)
}

func checkAgainstPreviousHandshake(node uint64, seen, claim processIdentity) error {
	switch {
	case claim.dataDirID != "" && claim.dataDirID != seen.dataDirID:
		return fmt.Errorf("%w: the data directory ID of node %d changed from %s to %.40q",
			ErrWrongDataDir, node, seen.dataDirID, claim.dataDirID)
	case claim.bootHistory.Number < seen.bootHistory.Number:
		return fmt.Errorf("%w: node %d previously reported %d starts, but its data directory now records only %d",
			ErrOutdatedDataDir, node, seen.bootHistory.Number, claim.bootHistory.Number)
	case claim.bootHistory.ForkedFrom(seen.bootHistory):
		return copiedDataDirError(node, seen.bootHistory, claim.bootHistory)
	}
	return nil
}

func identityFromHeader(h *raftv1.Header, store string) processIdentity {
	return processIdentity{lineage.Start{Number: h.GetStartNumber(), ID: h.GetBootId()}, store}
}

func (i processIdentity) matchesHeader(h *raftv1.Header) bool {
	return i.bootHistory.Number == h.GetStartNumber() && bytes.Equal(i.bootHistory.ID, h.GetBootId())
}

func sameHeader(a, b *raftv1.Header) bool {
	return a.GetFromNode() == b.GetFromNode() && a.GetStartNumber() == b.GetStartNumber() &&
		a.GetClusterId() == b.GetClusterId() && bytes.Equal(a.GetBootId(), b.GetBootId())
}

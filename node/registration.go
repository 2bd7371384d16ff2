package node

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/proto/lineage"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/api"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/transport"
)

// registerInterval is the time between two checks of the metadata, and between registration
// attempts.
const registerInterval = 50 * time.Millisecond

// Ready waits until the node can serve requests: it knows the metadata leader, is registered in the
// cluster metadata, has caught up with that leader, and has started its replicas. Ready returns an
// error if the node fails or ctx is done first.
func (n *Node) Ready(ctx context.Context) error {
	select {
	case <-n.ready:
		return nil
	case <-n.done:
		return n.Err()
	case <-ctx.Done():
		return errors.Join(ctx.Err(), n.notReadyReason())
	}
}

// Ticks returns the number of clock ticks that the node's router actor has processed. The clock
// ticks ten times per election timeout. A growing count shows that the router is not stuck, so a
// watchdog can use it as a liveness signal.
func (n *Node) Ticks() uint64 {
	if !n.started.Load() {
		return 0
	}
	return uint64(n.core.Liveness().Tick())
}

// registration registers the node in the cluster metadata and tracks the addresses of its peers.
type registration struct {
	*nodeState
	setup *clusterSetup

	moved     map[uint64]addrChange // address changes that findMovedPeers discovered, by node ID
	lastSeek  time.Time
	readyOnce sync.Once
}

// notReadyReason returns why the node cannot serve requests now, or nil if it is ready.
func (r *registration) notReadyReason() error {
	if err := r.Err(); err != nil {
		return err
	}
	if !r.opened.Load() {
		return errOpening
	}
	if !r.started.Load() {
		return errors.New("the cluster is bootstrapping: not all nodes in --bootstrap have responded yet")
	}
	t := r.core.Table()
	h, ok := t.Hosted(raftcore.MetadataGroup)
	if !ok {
		return errors.New("this node's replica of the metadata Raft group has not started")
	}
	if !hasLiveLeader(h.Board.Load(), r.core.Liveness()) {
		return errors.New("no leader of the metadata Raft group is in contact with this node")
	}
	if !r.registered(t.Meta) {
		return errors.New("this node is not registered in the cluster metadata yet")
	}
	for _, g := range t.Groups() {
		if h, _ := t.Hosted(g); h.Board.Load() == nil {
			return errors.New("replicas are still starting")
		}
	}
	if !r.kafkaOpen() {
		return errKafkaClosed
	}
	// Until it has caught up, a node enforces ACLs as soon as a user exists, even if authorization
	// is off.
	if !r.core.CaughtUp() {
		return errors.New("this node has not yet confirmed that its copy of the cluster metadata is up to date")
	}
	if r.gate.On() && !r.core.Informed() {
		return errors.New("this node has not confirmed with the metadata leader that its ACLs are up to date")
	}
	if r.bootstrappingAccess() {
		return errors.New("the new cluster is still setting up authorization and its initial user (--user)")
	}
	return nil
}

// registrationLoop registers this start of the node and its addresses in the metadata, passes peer
// address changes to the transport, and logs the progress of new replicas. After a long time
// without a metadata leader it registers again to check that it is still a member, because a
// removed node receives no more updates.
func (r *registration) registrationLoop(ctx context.Context) {
	t := time.NewTicker(registerInterval)
	defer t.Stop()
	var seen *metadata.State
	ready := false
	catchUp := newCatchUpTracker(r.logCatchUp)
	leaderSeenAt := time.Now()
	for {
		if meta := r.core.Table().Meta; meta != seen {
			seen = meta
			r.setPeers()
		}
		r.expireMovedPeers()
		catchUp.update(r.core.Table())
		if r.hasMetadataLeader() {
			leaderSeenAt = time.Now()
		}
		leaderless := time.Since(leaderSeenAt) > leaderlessElectionTimeouts*r.cfg.ElectionTimeout
		if leaderless || !r.registered(seen) {
			r.register(ctx)
		} else if !ready && r.notReadyReason() == nil {
			ready = true
			r.readyOnce.Do(func() { close(r.ready) })
		}
		select {
		case <-ctx.Done():
			return
		case <-t.C:
		}
	}
}

// leaderlessElectionTimeouts is how many election timeouts a node waits without a metadata leader
// before it checks that it is still a member.
const leaderlessElectionTimeouts = 10

func (r *registration) hasMetadataLeader() bool {
	h, ok := r.core.Table().Hosted(raftcore.MetadataGroup)
	return ok && hasLiveLeader(h.Board.Load(), r.core.Liveness())
}

// hasLiveLeader reports whether a replica has a leader whose node was in contact recently.
// st.Leader alone is not enough, because a learner never clears it.
func hasLiveLeader(st *actors.Status, live *dispatch.Liveness) bool {
	return st != nil && st.Leader != 0 && live.Alive(st.Leader)
}

func (r *registration) logCatchUp(stage string, g raftcore.GroupID) {
	if topic, partition, ok := r.core.Table().Meta.Partition(g); ok {
		r.cfg.Logger.Info(stage, "node", r.self.NodeID, "group", g, "topic", topic.GetName(), "partition", partition)
		return
	}
	r.cfg.Logger.Info(stage, "node", r.self.NodeID, "group", g)
}

func (r *registration) registered(m *metadata.State) bool {
	rec, ok := m.Node(r.self.NodeID)
	return ok && rec.GetStoreId() == r.self.StoreID && rec.GetStartNumber() == r.self.Start && bytes.Equal(rec.GetBootId(), r.self.BootID) &&
		rec.GetClientAddr() == r.cfg.AdvertiseClient && rec.GetPeerAddr() == r.cfg.AdvertisePeer && rec.GetRack() == r.cfg.Rack &&
		rec.GetRules() == uint32(raftcore.VersionKnown) && r.kafkaAddrsRegistered(rec)
}

// register records this start of the node in the metadata group. A node that restarts with a new
// address knows no leader, because its peers cannot reach it. It then probes the peers for their
// client addresses and registers through one of them.
func (r *registration) register(ctx context.Context) {
	req := &multiraftv1.RegisterNodeRequest{
		NodeId: uint64(r.self.NodeID), StoreId: r.self.StoreID, StartNumber: r.self.Start,
		ClientAddr: r.cfg.AdvertiseClient, PeerAddr: r.cfg.AdvertisePeer, Rack: r.cfg.Rack,
		BootId: r.self.BootID, EarlierBootIds: r.self.EarlierBootIDs, Rules: uint32(raftcore.VersionKnown), KafkaAddrs: r.kafkaAddrs(),
	}
	localCtx, cancel := context.WithTimeout(ctx, r.cfg.ElectionTimeout)
	_, err := r.services.RegisterNode(localCtx, req)
	cancel()
	if err != nil && api.IsRetriable(err) && !r.hasMetadataLeader() {
		r.findMovedPeers(ctx)
		err = r.registerElsewhere(ctx, req)
	}
	if err == nil || api.IsRetriable(err) || status.Code(err) == codes.Unimplemented {
		return // Unimplemented means that another service now uses the peer's address
	}
	r.fail(r.fatalRegisterError(err))
}

// fatalRegisterError converts a permanent RegisterNode error to the error that fails the node.
func (r *registration) fatalRegisterError(err error) error {
	switch status.Code(err) {
	// The node was removed, or its store is the wrong one or an old copy.
	case codes.FailedPrecondition, codes.NotFound:
		return &DataError{fmt.Sprintf("the cluster rejected this node: %v. The node cannot rejoin as node %d. If the cluster still lists the node, run mrctl node remove %d --force. Then start this node with --join on an empty data directory", err, r.self.NodeID, r.self.NodeID)}
	case codes.InvalidArgument:
		return &UsageError{[]string{status.Convert(err).Message()}}
	}
	return fmt.Errorf("registering this node with the cluster: %w", err)
}

// addrChange holds a node's recorded peer address and the address where it was found instead.
type addrChange struct{ from, to string }

// findMovedPeers looks for other nodes at the --join addresses. If most nodes change address
// together, the addresses in the metadata are stale and cannot be updated, because no leader can be
// elected.
//
// An address is used only if the responding node is known and no longer responds at its recorded
// address, because one --join address may front several nodes. The transport's handshake verifies
// the rest.
func (r *registration) findMovedPeers(ctx context.Context) {
	recorded, found := r.recordedAddrs(), map[uint64]addrChange{}
	for _, addr := range r.cfg.Join {
		id := r.nodeAt(ctx, addr)
		from, known := recorded[id]
		if r.hasMetadataLeader() {
			return
		}
		if known && from != addr && r.nodeAt(ctx, from) != id {
			found[id] = addrChange{from, addr}
			r.cfg.Logger.Debug("found another node at a new peer address, which is listed in --join", "node", id, "from", from, "to", addr)
		}
	}
	r.moved, r.lastSeek = found, time.Now()
	r.setPeers()
}

// expireMovedPeers drops the addresses from findMovedPeers once no search has been needed for a
// while. By then the moved nodes have registered their new addresses.
func (r *registration) expireMovedPeers() {
	if len(r.moved) > 0 && time.Since(r.lastSeek) > leaderlessElectionTimeouts*r.cfg.ElectionTimeout {
		r.moved = nil
		r.setPeers()
	}
}

// nodeAt returns the ID of the cluster member at a peer address, or 0 if there is none.
func (r *registration) nodeAt(ctx context.Context, addr string) uint64 {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	resp, err := r.probePeer(ctx, addr)
	if err != nil || resp.GetClusterId() != r.self.Cluster {
		return 0
	}
	return resp.GetNodeId()
}

func (r *registration) registerElsewhere(ctx context.Context, req *multiraftv1.RegisterNodeRequest) (err error) {
	peers := r.peerAddrs()
	for _, id := range slices.Sorted(maps.Keys(peers)) {
		if err = r.registerAt(ctx, peers[id], req); err == nil || !api.IsRetriable(err) {
			return err
		}
	}
	return err
}

// registerAt registers this node through the node at a peer address.
func (r *registration) registerAt(ctx context.Context, addr string, req *multiraftv1.RegisterNodeRequest) (err error) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	resp, err := r.probePeer(ctx, addr)
	if err != nil {
		return err
	}
	// The peer would reject this node as removed, which would stop it before the transport has
	// learned of the recovery and marked the data directory.
	if resp.GetClusterId() == r.self.Cluster && resp.GetRecovery() > r.self.Recovery {
		r.failExcluded(resp.GetNodeId())
		return status.Errorf(codes.Unavailable, "node %d reports that the cluster went through a disaster recovery without this node", resp.GetNodeId())
	}
	if resp.GetClusterId() != r.self.Cluster || resp.GetClientAddr() == "" {
		return status.Errorf(codes.Unavailable, "cannot register this node with the cluster: node %d at %s is not in this cluster or has no client address", resp.GetNodeId(), addr)
	}
	return r.setup.callAdmin(resp.GetClientAddr(), func(a multiraftv1.AdminServiceClient) error {
		_, err := a.RegisterNode(api.ForCluster(r.cfg.withCredentials(ctx), r.self.Cluster), req)
		if api.IsWrongCluster(err) {
			return status.Errorf(codes.Unavailable, "cannot register this node with the cluster: the client address of node %d (%s) belongs to another cluster", resp.GetNodeId(), resp.GetClientAddr())
		}
		return err
	})
}

// setPeers passes the peer addresses to the transport. They come from the metadata or, for nodes
// that it does not list yet, from the addresses stored at bootstrap or join.
func (r *registration) setPeers() { r.peers.SetPeers(r.peerAddrs()) }

// peerAddrs returns the addresses of the other nodes. An address from findMovedPeers applies until
// the node's recorded address changes.
func (r *registration) peerAddrs() map[uint64]string {
	peers := r.recordedAddrs()
	for id, m := range r.moved {
		if from, ok := peers[id]; ok && from == m.from {
			peers[id] = m.to
		}
	}
	return peers
}

func (r *registration) recordedAddrs() map[uint64]string {
	peers := map[uint64]string{}
	meta := r.core.Table().Meta
	for _, set := range []string{r.self.Bootstrap, r.self.Contacts} {
		known, err := parseContacts(set)
		if err != nil { // unexpected: the list was validated before it was stored
			r.cfg.Logger.Error("cannot parse the stored addresses of other nodes", "stored", set, "err", err)
		}
		for id, addr := range known {
			if _, removed := meta.Removed(id); !removed {
				peers[uint64(id)] = addr
			}
		}
	}
	for _, rec := range meta.Nodes() {
		peers[rec.GetNodeId()] = rec.GetPeerAddr()
	}
	delete(peers, uint64(r.self.NodeID))
	return peers
}

// lookupPeer returns a peer's registered store ID and start, which the transport uses to detect a
// wrong or outdated data directory (invariant 19 in docs/invariants.md).
func (r *registration) lookupPeer(id uint64) (store transport.Registered, ok bool) {
	if !r.started.Load() {
		return store, false
	}
	meta := r.core.Table().Meta
	if _, removed := meta.Removed(raftcore.NodeID(id)); removed {
		return transport.Registered{StoreID: removedStoreID}, true
	}
	rec, ok := meta.Node(raftcore.NodeID(id))
	return transport.Registered{Start: lineage.Start{Number: rec.GetStartNumber(), ID: rec.GetBootId()}, StoreID: rec.GetStoreId()}, ok
}

// removedStoreID is the store ID reported for a removed node. It matches no real store, so the
// transport rejects that node.
const removedStoreID = "none: the node was removed from the cluster"

func (r *registration) probe() *raftv1.ProbeResponse {
	id := r.identity()
	return &raftv1.ProbeResponse{
		State: id.State, ClusterId: id.Cluster, StoreId: id.StoreID, NodeId: uint64(id.NodeID), BootstrapHash: bootstrapHash(id.Bootstrap),
		ClientAddr: r.cfg.AdvertiseClient, Version: uint32(raftcore.VersionKnown), Recovery: id.Recovery,
	}
}

// ID returns the node ID.
func (h *nodeState) ID() raftcore.NodeID { return h.self.NodeID }

// Cluster returns the cluster's UUID.
func (h *nodeState) Cluster() string { return h.self.Cluster }

// ClientAddr returns the advertised address for gRPC clients.
func (h *nodeState) ClientAddr() string { return h.cfg.AdvertiseClient }

// HTTPAddr returns the HTTP listen address, or "" if HTTP is disabled.
func (n *Node) HTTPAddr() string { return addrOf(n.httpLis) }

func addrOf(l net.Listener) string {
	if l == nil {
		return ""
	}
	return l.Addr().String()
}

var _ transport.Receiver = (*frameLimiter)(nil)

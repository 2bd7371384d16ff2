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

// registerInterval is the pause between two looks at the metadata, and between two attempts to register.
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
		return errors.Join(ctx.Err(), n.unready())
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

// registration records the node in the metadata group, and finds the others where they are now.
type registration struct {
	*host
	origin *origin

	moved     map[uint64]moved // nodes that are not where they were, as seek found them
	sought    time.Time
	readyOnce sync.Once
}

// unready says what this node, as it is now, lacks to serve; nil = nothing.
func (r *registration) unready() error {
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
	if !hearsLeader(h.Board.Load(), r.core.Liveness()) {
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
	// Until it has caught up, a node enforces ACLs as soon as a user exists, even if authorization is off.
	if !r.core.CaughtUp() {
		return errors.New("this node has not yet confirmed that its copy of the cluster metadata is up to date")
	}
	if r.gate.On() && !r.core.Informed() {
		return errors.New("this node has not confirmed with the metadata leader that its ACLs are up to date")
	}
	if r.foundsAccess() {
		return errors.New("the new cluster is still setting up authorization and its initial user (--user)")
	}
	return nil
}

// registrar records this start of the node and its addresses in the metadata, follows the addresses of the
// others there, and says how far replicas are that come here. A node that hears of no metadata leader for long
// asks whether it is still a member: one that was removed is told nothing more.
func (r *registration) registrar(ctx context.Context) {
	t := time.NewTicker(registerInterval)
	defer t.Stop()
	var seen *metadata.State
	ready := false
	coming := newProgress(r.sayProgress)
	led := time.Now()
	for {
		if meta := r.core.Table().Meta; meta != seen {
			seen = meta
			r.setPeers()
		}
		r.forgetMoved()
		coming.look(r.core.Table())
		if r.metadataLed() {
			led = time.Now()
		}
		lonely := time.Since(led) > lonelyElectionTimeouts*r.cfg.ElectionTimeout
		if lonely || !r.registered(seen) {
			r.register(ctx)
		} else if !ready && r.unready() == nil {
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

// lonelyElectionTimeouts is how long a node without a metadata leader waits before it asks whether it is a member.
const lonelyElectionTimeouts = 10

func (r *registration) metadataLed() bool {
	h, ok := r.core.Table().Hosted(raftcore.MetadataGroup)
	return ok && hearsLeader(h.Board.Load(), r.core.Liveness())
}

// hearsLeader says whether a replica has a leader that was heard of lately: a learner never lets go of the last one.
func hearsLeader(st *actors.Status, live *dispatch.Liveness) bool {
	return st != nil && st.Leader != 0 && live.Alive(st.Leader)
}

func (r *registration) sayProgress(stage string, g raftcore.GroupID) {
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
		rec.GetRules() == uint32(raftcore.VersionKnown) && r.kafkaRecorded(rec)
}

// register records this start with the metadata group. A node that comes back with another address knows no leader,
// since nobody can reach it: it asks the others where they serve clients, and registers there.
func (r *registration) register(ctx context.Context) {
	req := &multiraftv1.RegisterNodeRequest{
		NodeId: uint64(r.self.NodeID), StoreId: r.self.StoreID, StartNumber: r.self.Start,
		ClientAddr: r.cfg.AdvertiseClient, PeerAddr: r.cfg.AdvertisePeer, Rack: r.cfg.Rack,
		BootId: r.self.BootID, EarlierBootIds: r.self.EarlierBootIDs, Rules: uint32(raftcore.VersionKnown), KafkaAddrs: r.kafkaAddrs(),
	}
	here, cancel := context.WithTimeout(ctx, r.cfg.ElectionTimeout)
	_, err := r.services.RegisterNode(here, req)
	cancel()
	if err != nil && api.IsRetriable(err) && !r.metadataLed() {
		r.seek(ctx)
		err = r.registerElsewhere(ctx, req)
	}
	if err == nil || api.IsRetriable(err) || status.Code(err) == codes.Unimplemented {
		return // Unimplemented: the address that was probed, or the one it gave, is of something else now
	}
	r.fail(r.refused(err))
}

// refused is what a final answer to register means.
func (r *registration) refused(err error) error {
	switch status.Code(err) {
	case codes.FailedPrecondition, codes.NotFound: // it was removed, or this is not its store, or an old copy
		return &DataError{fmt.Sprintf("the cluster rejected this node: %v. The node cannot rejoin as node %d. If the cluster still lists the node, run mrctl node remove %d --force. Then start this node with --join on an empty data directory", err, r.self.NodeID, r.self.NodeID)}
	case codes.InvalidArgument:
		return &UsageError{[]string{status.Convert(err).Message()}}
	}
	return fmt.Errorf("registering this node with the cluster: %w", err)
}

// moved says that a node is at an address which is not the one recorded for it.
type moved struct{ from, to string }

// seek looks for the other nodes at the addresses of --join. When most of them have moved at once, metadata say where
// nobody is any more, and can't be changed: that takes a leader, and nobody reaches anybody who could vote for one. Who
// answers has to be a node that is known here and is not where it was: an address of --join may be one for several nodes.
// Each connection checks the rest.
func (r *registration) seek(ctx context.Context) {
	recorded, found := r.recordedAddrs(), map[uint64]moved{}
	for _, addr := range r.cfg.Join {
		id := r.nodeAt(ctx, addr)
		from, known := recorded[id]
		if r.metadataLed() {
			return
		}
		if known && from != addr && r.nodeAt(ctx, from) != id {
			found[id] = moved{from, addr}
			r.cfg.Logger.Debug("found another node at a new peer address, which is listed in --join", "node", id, "from", from, "to", addr)
		}
	}
	r.moved, r.sought = found, time.Now()
	r.setPeers()
}

// forgetMoved ends what seek has found when there was no need to seek for a while: who had moved has registered.
func (r *registration) forgetMoved() {
	if len(r.moved) > 0 && time.Since(r.sought) > lonelyElectionTimeouts*r.cfg.ElectionTimeout {
		r.moved = nil
		r.setPeers()
	}
}

// nodeAt returns which node of this cluster is at a peer address; 0 = none.
func (r *registration) nodeAt(ctx context.Context, addr string) uint64 {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	answer, err := r.probePeer(ctx, addr)
	if err != nil || answer.GetClusterId() != r.self.Cluster {
		return 0
	}
	return answer.GetNodeId()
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

// registerAt registers with the node at a peer address.
func (r *registration) registerAt(ctx context.Context, addr string, req *multiraftv1.RegisterNodeRequest) (err error) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	answer, err := r.probePeer(ctx, addr)
	if err != nil {
		return err
	}
	// The peer would reject this node as removed, which would stop it before the transport has
	// learned of the recovery and marked the data directory.
	if answer.GetClusterId() == r.self.Cluster && answer.GetRecovery() > r.self.Recovery {
		r.diskIsOld(answer.GetNodeId())
		return status.Errorf(codes.Unavailable, "node %d reports that the cluster went through a disaster recovery without this node", answer.GetNodeId())
	}
	if answer.GetClusterId() != r.self.Cluster || answer.GetClientAddr() == "" {
		return status.Errorf(codes.Unavailable, "cannot register this node with the cluster: node %d at %s is not in this cluster or has no client address", answer.GetNodeId(), addr)
	}
	return r.origin.callAdmin(answer.GetClientAddr(), func(a multiraftv1.AdminServiceClient) error {
		_, err := a.RegisterNode(api.ForCluster(r.cfg.loggedIn(ctx), r.self.Cluster), req)
		if api.IsWrongCluster(err) {
			return status.Errorf(codes.Unavailable, "cannot register this node with the cluster: the client address of node %d (%s) belongs to another cluster", answer.GetNodeId(), answer.GetClientAddr())
		}
		return err
	})
}

// setPeers tells the transport where the other nodes are: as metadata says, or, where it does not know yet,
// as the node was told when it founded or joined the cluster.
func (r *registration) setPeers() { r.peers.SetPeers(r.peerAddrs()) }

// peerAddrs is where the other nodes are. Addresses that seek has found hold until others are recorded.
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
		if err != nil { // it was parsed when it was stored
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

// known is what the metadata says about a peer's store and start (rule 19).
func (r *registration) known(id uint64) (store transport.Registered, ok bool) {
	if !r.started.Load() {
		return store, false
	}
	meta := r.core.Table().Meta
	if _, removed := meta.Removed(raftcore.NodeID(id)); removed {
		return transport.Registered{StoreID: removedStore}, true
	}
	rec, ok := meta.Node(raftcore.NodeID(id))
	return transport.Registered{Start: lineage.Start{Number: rec.GetStartNumber(), ID: rec.GetBootId()}, StoreID: rec.GetStoreId()}, ok
}

// removedStore is what the transport compares the store id of a removed node with: no store has it.
const removedStore = "none: the node was removed from the cluster"

func (r *registration) probe() *raftv1.ProbeResponse {
	id := r.identity()
	return &raftv1.ProbeResponse{
		State: id.State, ClusterId: id.Cluster, StoreId: id.StoreID, NodeId: uint64(id.NodeID), BootstrapHash: bootstrapHash(id.Bootstrap),
		ClientAddr: r.cfg.AdvertiseClient, Version: uint32(raftcore.VersionKnown), Recovery: id.Recovery,
	}
}

// ID returns the node ID.
func (h *host) ID() raftcore.NodeID { return h.self.NodeID }

// Cluster returns the cluster's UUID.
func (h *host) Cluster() string { return h.self.Cluster }

// ClientAddr returns the advertised address for gRPC clients.
func (h *host) ClientAddr() string { return h.cfg.AdvertiseClient }

// HTTPAddr returns the HTTP listen address, or "" if HTTP is disabled.
func (n *Node) HTTPAddr() string { return addrOf(n.httpLis) }

func addrOf(l net.Listener) string {
	if l == nil {
		return ""
	}
	return l.Addr().String()
}

var _ transport.Receiver = (*intake)(nil)

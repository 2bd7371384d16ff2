package node

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/multiraftd/multiraftd/actors"
	"github.com/multiraftd/multiraftd/internal/async"
	"github.com/multiraftd/multiraftd/internal/capacity"
	"github.com/multiraftd/multiraftd/internal/lineage"
	"github.com/multiraftd/multiraftd/node/datadir"
	"github.com/multiraftd/multiraftd/node/internal/discovery"
	"github.com/multiraftd/multiraftd/node/internal/diskmonitor"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/grpcapi"
	"github.com/multiraftd/multiraftd/transport"
)

// registrationCheckInterval is the longest time between two checks that a starting node is
// registered in the cluster metadata. The node retries the registration if it is not.
const registrationCheckInterval = 50 * time.Millisecond

// peerRegistrationInterval is the shortest time between two registrations through the peers. Each opens a
// connection to every peer, and a peer limits the rate of connections from one host. Nodes that share a host
// would otherwise use up that rate, and refuse the connections that they need to elect a leader.
const peerRegistrationInterval = 500 * time.Millisecond

// readyNodeCheckInterval replaces registrationCheckInterval once the node has become ready. The
// check then shares a wake-up with the disk monitor.
const readyNodeCheckInterval = diskmonitor.PollInterval

// Ticks returns the number of clock ticks that the node's router (the actor that dispatches
// messages to the Raft groups) has processed. The clock ticks ten times per election timeout. A
// growing count shows that the router is not stuck, so a watchdog can use it as a liveness signal.
func (n *Node) Ticks() uint64 {
	if !n.actorsStarted.Load() {
		return 0
	}
	return uint64(n.core.Liveness().Tick())
}

// registration is the part of a Node that registers the node in the cluster metadata, and tracks
// the addresses of its peers.
type registration struct {
	*sharedNodeState
	setup *clusterSetup

	peerFinder         *discovery.Finder
	lastLeaderSearchAt time.Time
	lastAddrPruneAt    time.Time
	lastPeerAttemptAt  time.Time // see peerRegistrationInterval
	readyOnce          sync.Once
	startup            startupProgress
	advertiseMu        sync.Mutex // serializes the changes of the advertised Kafka addresses
}

// registrationLoop runs until ctx is done. It registers the node's addresses and start number
// (restart counter) in the cluster metadata. It also passes peer address changes to the transport,
// and logs the progress of new replicas.
//
// A node that was removed from the cluster receives no more metadata, so it does not learn of its
// removal. After a long time without a metadata leader, the loop therefore registers again. The
// cluster rejects that registration if the node was removed.
func (r *registration) registrationLoop(ctx context.Context, timerOrigin time.Time) {
	var seen *metadata.State
	ready := false
	catchUp := newLearnerCatchUpTracker(r.logReplicaCatchUpStage)
	rebuild := rebuildWatcher{registration: r}
	began := time.Now()
	leaderSeenAt := began

	for {
		if meta := r.core.Table().Meta; meta != seen {
			seen = meta
			r.updateTransportPeers()
		}

		r.refreshPeerAddrs(ctx)
		catchUp.reportStageChanges(r.core.Table())
		rebuild.poll()
		r.createSessionKey(ctx)
		if r.hasMetadataLeader() {
			leaderSeenAt = time.Now()
		}

		leaderless := time.Since(leaderSeenAt) > timeoutsWithoutLeaderMax*r.cfg.ElectionTimeout
		if leaderless || !r.isRegistered(seen) {
			r.registerSelf(ctx)
		} else if !ready && r.notReadyReason() == nil {
			ready = true
			r.readyOnce.Do(func() { close(r.ready) })
		}

		pause := untilNextMultiple(timerOrigin, readyNodeCheckInterval)
		if !ready {
			pause = startupPollInterval(time.Since(began), registrationCheckInterval)
		}
		if !async.Sleep(ctx, pause) {
			return
		}
	}
}

// timeoutsWithoutLeaderMax is how many election timeouts a node waits without a metadata
// leader before it checks that it is still a cluster member.
const timeoutsWithoutLeaderMax = 10

func (r *registration) hasMetadataLeader() bool {
	live, _ := r.metadataLeaderContact()
	return live
}

// metadataLeaderContact reports whether this node receives messages from a metadata leader, and
// whether it can also send messages to that leader.
func (r *registration) metadataLeaderContact() (live, connected bool) {
	h, ok := r.core.Table().Replica(raftcore.MetadataGroup)
	if !ok {
		return false, false
	}

	st := h.Status.Load()
	if !hasLiveLeader(st, r.core.Liveness()) {
		return false, false
	}
	return true, st.Leader == r.self.NodeID || r.peerTransport.Connected(uint64(st.Leader))
}

// hasLiveLeader reports whether a replica has a leader whose node was in contact recently. Checking
// st.Leader is not enough, because a learner keeps its last known leader forever.
func hasLiveLeader(st *actors.Status, live *dispatch.Liveness) bool {
	return st != nil && st.Leader != 0 && live.Alive(st.Leader)
}

// isLearnerWithoutQuorum reports whether a replica is a learner, and most voters of its Raft group
// are down. The leader has then stepped down, but no election informs the learner of that.
func isLearnerWithoutQuorum(st *actors.Status, live *dispatch.Liveness) bool {
	down := slices.DeleteFunc(slices.Clone(st.Voters), live.Alive)
	return slices.Contains(st.Learners, st.Node) && 2*len(down) >= len(st.Voters)
}

func (r *registration) logReplicaCatchUpStage(stage string, g raftcore.GroupID) {
	if topic, partition, ok := r.core.Table().Meta.Partition(g); ok {
		r.cfg.Logger.Info(stage, "node", r.self.NodeID, "group", g, "topic", topic.GetName(), "partition", partition)
		return
	}
	r.cfg.Logger.Info(stage, "node", r.self.NodeID, "group", g)
}

// isRegistered reports whether the cluster metadata describes this start of the node.
func (r *registration) isRegistered(m *metadata.State) bool {
	rec, ok := m.Node(r.self.NodeID)
	isIdentified := ok && rec.GetStoreId() == r.self.StoreID && rec.GetStartNumber() == r.self.Start &&
		bytes.Equal(rec.GetBootId(), r.self.BootID) &&
		rec.GetClientAddr() == r.cfg.AdvertiseClient && rec.GetPeerAddr() == r.cfg.AdvertisePeer &&
		rec.GetRack() == r.cfg.Rack &&
		rec.GetSupportedVersion() == uint32(raftcore.LatestSupportedVersion)

	// Until the cluster version is raised, a leader may drop the other fields.
	return isIdentified && (m.Version() < raftcore.OldestRunningVersion || r.areCapabilitiesRegistered(rec))
}

// areCapabilitiesRegistered reports whether rec has the node's limits, storage and Kafka listeners.
func (r *registration) areCapabilitiesRegistered(rec *metav1.Node) bool {
	listenerNames, _ := r.kafkaListenersToRegister() // both lists are registered together
	return int64(rec.GetMemoryBytes()) == r.cfg.MemoryBytes &&
		int(rec.GetBatchBytesMax()) == largeBatchBytesFor(r.cfg.MemoryBytes) &&
		rec.GetRemoteStorage() == r.cfg.remoteLocation() &&
		slices.Equal(rec.GetKafkaAddrs(), r.KafkaAddrs()) && slices.Equal(rec.GetKafkaListenerNames(), listenerNames)
}

// registerSelf records the node's addresses and start number (restart counter) in the cluster
// metadata.
//
// If the node has restarted with a new address, its peers cannot reach it. The node then cannot
// learn which node leads the metadata Raft group. In that case registerSelf asks a peer for its
// client address, and sends the registration there.
func (r *registration) registerSelf(ctx context.Context) {
	listenerNames, requiresAuth := r.kafkaListenersToRegister()
	req := &multiraftv1.RegisterNodeRequest{
		NodeId:         uint64(r.self.NodeID),
		StoreId:        r.self.StoreID,
		StartNumber:    r.self.Start,
		ClientAddr:     r.cfg.AdvertiseClient,
		PeerAddr:       r.cfg.AdvertisePeer,
		Rack:           r.cfg.Rack,
		BootId:         r.self.BootID,
		EarlierBootIds: r.self.EarlierBootIDs,
		Rules:          uint32(raftcore.LatestSupportedVersion),
		KafkaAddrs:     r.KafkaAddrs(),
		BatchBytesMax:  uint32(largeBatchBytesFor(r.cfg.MemoryBytes)),
		RemoteStorage:  r.cfg.remoteLocation(),
		MemoryBytes:    uint64(r.cfg.MemoryBytes),
		ReplicasMax:    uint64(capacity.ReplicasMax(r.cfg.MemoryBytes)),

		KafkaListenerNames:        listenerNames,
		KafkaListenerRequiresAuth: requiresAuth,
	}

	localCtx, cancel := context.WithTimeout(ctx, r.cfg.ElectionTimeout)
	_, err := r.grpcServices.RegisterNode(localCtx, req)
	cancel()
	if err != nil && grpcapi.IsRetriable(err) && !r.hasMetadataLeader() &&
		time.Since(r.lastPeerAttemptAt) >= peerRegistrationInterval {
		r.lastPeerAttemptAt = time.Now()
		r.discoverPeerAddrChanges(ctx)
		err = r.registerThroughPeers(ctx, req)
	}

	if err == nil || grpcapi.IsRetriable(err) || status.Code(err) == codes.Unimplemented {
		// Keep running after success or a transient error. Unimplemented counts as transient: it
		// means that a different gRPC server is listening on the peer's address for the moment.
		return
	}
	r.fail(r.fatalRegisterError(err))
}

// fatalRegisterError converts a permanent RegisterNode error to the error with which the node
// stops.
func (r *registration) fatalRegisterError(err error) error {
	switch status.Code(err) {
	// The node was removed, or its data directory is the wrong one or an old copy.
	case codes.FailedPrecondition, codes.NotFound:
		return &DataError{
			Reason: fmt.Sprintf("the cluster rejected this node: %v. If its data directory is an outdated copy and "+
				"the current one still exists, start the node on that one. Otherwise it cannot rejoin as node %d: "+
				"if the cluster still lists the node, run mrctl node remove %d --force. "+
				"Then start this node with --join on an empty data directory", err, r.self.NodeID, r.self.NodeID),
		}
	case codes.InvalidArgument:
		return &UsageError{[]string{status.Convert(err).Message()}}
	}
	return fmt.Errorf("registering this node with the cluster: %w", err)
}

// discoverPeerAddrChanges probes the --join addresses to find nodes whose peer address has changed.
// It stops early when this node can reach the metadata leader, which has the current addresses.
func (r *registration) discoverPeerAddrChanges(ctx context.Context) {
	for _, addr := range r.cfg.Join {
		if _, connected := r.metadataLeaderContact(); connected {
			return
		}
		if id, moved := r.peerFinder.Probe(ctx, addr); moved {
			r.cfg.Logger.Info("found another node at a new peer address, which is listed in --join",
				"node", id, "addr", addr)
			r.updateTransportPeers()
		}
	}
}

// refreshPeerAddrs searches for the metadata leader if this node receives its messages but cannot
// connect to it. A leader that has moved can send its new address only after this node has
// responded. refreshPeerAddrs also discards the discovered addresses that are no longer needed.
func (r *registration) refreshPeerAddrs(ctx context.Context) {
	live, connected := r.metadataLeaderContact()
	if live && !connected && time.Since(r.lastLeaderSearchAt) > r.cfg.ElectionTimeout {
		r.discoverPeerAddrChanges(ctx)
		r.lastLeaderSearchAt = time.Now()
	}

	if time.Since(r.lastAddrPruneAt) > timeoutsBetweenAddrPrunes*r.cfg.ElectionTimeout {
		r.peerFinder.Prune(ctx)
		r.lastAddrPruneAt = time.Now()
		r.updateTransportPeers()
	}
}

// timeoutsBetweenAddrPrunes is how many election timeouts pass between the checks for discovered
// addresses that are no longer needed.
const timeoutsBetweenAddrPrunes = 10

// probeNodeID returns the ID of the cluster member at a peer address, or 0 if there is none.
func (r *registration) probeNodeID(ctx context.Context, addr string) uint64 {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	resp, err := r.probePeer(ctx, addr)
	if err != nil || resp.GetClusterId() != r.self.Cluster {
		return 0
	}
	return resp.GetNodeId()
}

func (r *registration) registerThroughPeers(ctx context.Context, req *multiraftv1.RegisterNodeRequest) (err error) {
	peers := r.peerFinder.PeerAddrs()
	for _, id := range slices.Sorted(maps.Keys(peers)) {
		if err = r.registerThroughPeer(ctx, peers[id], req); err == nil || !grpcapi.IsRetriable(err) {
			return err
		}
	}
	return err
}

// registerThroughPeer registers this node through the node at a peer address.
func (r *registration) registerThroughPeer(
	ctx context.Context, addr string, req *multiraftv1.RegisterNodeRequest,
) (err error) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()

	resp, err := r.probePeer(ctx, addr)
	if err != nil {
		return err
	}

	// Recovery counts the disaster recoveries that a node has been through. If the peer's count is
	// higher, the cluster was recovered without this node. Mark this node's data directory as
	// excluded before registering. The peer would reject the registration, which stops this node
	// without marking the directory.
	if resp.GetClusterId() == r.self.Cluster && resp.GetRecovery() > r.self.Recovery {
		r.markExcludedAndStopNode(resp.GetNodeId())
		return status.Errorf(codes.Unavailable,
			"node %d reports that the cluster went through a disaster recovery without this node", resp.GetNodeId())
	}

	if resp.GetClusterId() != r.self.Cluster || resp.GetClientAddr() == "" {
		return status.Errorf(codes.Unavailable,
			"cannot register this node with the cluster: "+
				"node %d at %s is not in this cluster or has no client address", resp.GetNodeId(), addr)
	}

	return r.setup.withAdminClient(resp.GetClientAddr(), func(a multiraftv1.AdminServiceClient) error {
		_, err := a.RegisterNode(grpcapi.WithClusterID(r.cfg.withCredentials(ctx), r.self.Cluster), req)
		if grpcapi.IsWrongCluster(err) {
			return status.Errorf(codes.Unavailable,
				"cannot register this node with the cluster: the client address of node %d (%s) belongs "+
					"to another cluster", resp.GetNodeId(), resp.GetClientAddr())
		}
		return err
	})
}

// updateTransportPeers passes the current peer addresses to the transport.
func (r *registration) updateTransportPeers() { r.peerTransport.SetPeers(r.peerFinder.PeerAddrs()) }

// recordedPeerAddrs returns the peer addresses of the other nodes from the cluster metadata. For a
// node that is not listed there yet, it returns the address stored at bootstrap or join.
func (r *registration) recordedPeerAddrs() map[uint64]string {
	peers := map[uint64]string{}
	meta := r.core.Table().Meta
	for _, set := range []string{r.self.Bootstrap, r.self.Contacts} {
		known, err := parseStoredPeers(set)
		if err != nil { // should not happen: the peer list was validated before it was stored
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

// lookupRegisteredPeer returns the identity that a peer has registered in the cluster metadata. The
// identity consists of the store ID (the UUID of the data directory), the start number (a restart
// counter) and the boot ID (random for each start). The transport uses it to detect a peer that
// runs on a wrong or outdated data directory (invariant 19 in docs/internals/invariants.md).
func (r *registration) lookupRegisteredPeer(id uint64) (store transport.RegisteredNode, ok bool) {
	if !r.actorsStarted.Load() {
		return store, false
	}

	meta := r.core.Table().Meta
	if _, removed := meta.Removed(raftcore.NodeID(id)); removed {
		return transport.RegisteredNode{DataDirID: removedNodeStoreID}, true
	}

	rec, ok := meta.Node(raftcore.NodeID(id))
	return transport.RegisteredNode{
		BootHistory: lineage.Start{Number: rec.GetStartNumber(), ID: rec.GetBootId()},
		DataDirID:   rec.GetStoreId(),
		ClientAddr:  rec.GetClientAddr(),
	}, ok
}

// removedNodeStoreID is the store ID (data directory UUID) that lookupRegisteredPeer returns for a
// node that was removed from the cluster. No real node has this ID, so the transport rejects the
// removed node.
const removedNodeStoreID = "none: the node was removed from the cluster"

func (r *registration) buildProbeResponse() *raftv1.ProbeResponse {
	id := r.identity()
	return &raftv1.ProbeResponse{
		State:         id.State,
		ClusterId:     id.Cluster,
		StoreId:       id.StoreID,
		NodeId:        uint64(id.NodeID),
		BootstrapHash: hashBootstrapList(id.Bootstrap),
		ClientAddr:    r.cfg.AdvertiseClient,
		Version:       uint32(raftcore.LatestSupportedVersion),
		Recovery:      id.Recovery,
	}
}

// ID returns the node ID.
func (h *sharedNodeState) ID() raftcore.NodeID { return h.self.NodeID }

// Cluster returns the cluster's UUID.
func (h *sharedNodeState) Cluster() string { return h.self.Cluster }

// ClientAddr returns the advertised address for gRPC clients.
func (h *sharedNodeState) ClientAddr() string { return h.cfg.AdvertiseClient }

// HTTPAddr returns the HTTP listen address, or "" if HTTP is disabled.
func (n *Node) HTTPAddr() string { return listenerAddr(n.httpListener) }

func listenerAddr(l net.Listener) string {
	if l == nil {
		return ""
	}
	return l.Addr().String()
}

var _ transport.Receiver = (*inboundFrameLimiter)(nil)

// markExcludedAndStopNode marks the data directory as excluded from the cluster, and stops the
// node with an error. It is called when a peer reports that a disaster recovery has rebuilt the
// cluster without this node's data.
func (r *registration) markExcludedAndStopNode(peer uint64) {
	reason := fmt.Sprintf("node %d reports that the cluster was recovered without this data directory (%s) in a "+
		"disaster recovery. This node is no longer part of the cluster and "+
		"must not be started again. %s", peer, r.cfg.DataDir, datadir.ExclusionRemedy)
	if r.cfg.KV == nil {
		if err := datadir.MarkExcluded(r.cfg.DataDir, reason); err != nil {
			reason += fmt.Sprintf(". The node also failed to mark its data directory as excluded from the cluster: %v",
				err)
		}
	}
	r.fail(&DataError{Reason: reason})
}

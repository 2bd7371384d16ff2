package node

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/multiraftd/multiraftd/internal/quote"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// A data directory below raftcore.OldestRunningVersion is upgraded when a node starts on it:
//
//  1. checkNoOldPeerRuns reads the directory without changing it, and probes the node's peers.
//  2. The version file is raised, so that older builds refuse the directory.
//  3. The store opens, and raiseStoreFormat commits the new format.
//  4. The controller records the version in the cluster metadata.
//
// That equals a forced finalization. It is safe even if step 1 misses an older node: the transport
// rejects that node, which to Raft is only partitioned. Step 1 keeps an operator who tries a rolling
// upgrade from losing the way back.

// checkNoOldPeerRuns returns a *DataError if the data directory needs an upgrade, and a node of its
// cluster runs a build that would be locked out by it.
func (n *Node) checkNoOldPeerRuns(ctx context.Context) error {
	dir := n.cfg.DataDir
	if v, err := readVersionFile(dir); err != nil || v >= raftcore.OldestRunningVersion {
		return err
	}
	if _, err := os.Stat(filepath.Join(dir, storeDir)); errors.Is(err, fs.ErrNotExist) {
		return nil
	}

	kv, err := OpenOffline(dir, false)
	if err != nil {
		return err
	}

	self, err := loadIdentity(kv, n.cfg)
	if err != nil || self.Cluster == "" {
		return errors.Join(err, kv.Close())
	}

	meta, err := loadStoredMetadata(kv)
	if err := errors.Join(err, kv.Close()); err != nil {
		return &StorageError{withNodeReplacementHint(err, self.NodeID)}
	}

	addrs, err := storedPeerAddrs(self, meta)
	if err != nil {
		return &DataError{fmt.Sprintf("cannot parse the peer addresses stored in the data directory: %v", err)}
	}

	for _, peer := range n.probeAll(ctx, append(addrs, n.cfg.Join...)) {
		if peer.GetClusterId() == self.Cluster && isTooOld(peer) {
			return &DataError{fmt.Sprintf("cannot upgrade data directory %s: %s. Stop all nodes and then start "+
				"them with this release, or do a rolling upgrade to %s first. The directory is unchanged",
				dir, describeOldPeer(peer), oldestRunningRelease)}
		}
	}
	return ctx.Err()
}

// oldestRunningRelease is the release that has raftcore.OldestRunningVersion.
const oldestRunningRelease = "0.6.0"

// isTooOld reports whether a peer's build cannot run in one cluster with this build.
func isTooOld(peer *raftv1.ProbeResponse) bool {
	return raftcore.Version(peer.GetVersion()) < raftcore.OldestRunningVersion
}

func describeOldPeer(peer *raftv1.ProbeResponse) string {
	return fmt.Sprintf("node %d runs a release before %s", peer.GetNodeId(), oldestRunningRelease)
}

// storedPeerAddrs returns every address that the store has for another node.
func storedPeerAddrs(self store.Node, meta *metadata.State) ([]string, error) {
	var addrs []string
	for _, list := range []string{self.Bootstrap, self.Contacts} {
		peers, err := parseStoredPeers(list)
		if err != nil {
			return nil, err
		}
		delete(peers, self.NodeID)
		addrs = slices.AppendSeq(addrs, maps.Values(peers))
	}

	for _, n := range meta.Nodes() {
		if raftcore.NodeID(n.GetNodeId()) != self.NodeID {
			addrs = append(addrs, n.GetPeerAddr())
		}
	}
	return addrs, nil
}

// probeAll probes peer addresses concurrently. It returns nil for an address that does not respond.
func (n *Node) probeAll(ctx context.Context, addrs []string) []*raftv1.ProbeResponse {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()

	addrs = slices.Compact(slices.Sorted(slices.Values(addrs)))
	responses := make([]*raftv1.ProbeResponse, len(addrs))
	var probes sync.WaitGroup
	for i, addr := range addrs {
		probes.Go(func() {
			if resp, err := n.probePeer(ctx, addr); err == nil {
				responses[i] = resp
			}
		})
	}

	probes.Wait()
	return responses
}

// loadStoredMetadata returns the cluster metadata that the node has applied.
func loadStoredMetadata(kv store.KV) (_ *metadata.State, err error) {
	v, err := kv.View()
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, v.Close()) }()

	replicas, err := store.LoadReplicas(v)
	i := slices.IndexFunc(replicas, func(r store.StoredReplica) bool { return r.Group == raftcore.MetadataGroup })
	if err != nil || i < 0 {
		return metadata.EmptyState(), err
	}

	m, err := metadata.Open(v, store.StateMachineKeyPrefix(raftcore.MetadataGroup, replicas[i].KeyGeneration))
	if err != nil {
		return nil, err
	}
	return m.State(), nil
}

// raiseStoreFormat commits raftcore.OldestRunningVersion as the format of an older store. The version
// file must already have that version.
func (n *Node) raiseStoreFormat() error {
	self := n.identity()
	from := self.Version()
	if from >= raftcore.OldestRunningVersion {
		return nil
	}

	meta, err := loadStoredMetadata(n.kv)
	if err != nil {
		return &StorageError{withNodeReplacementHint(err, self.NodeID)}
	}

	// Earlier versions matched a certificate only by its common name.
	for _, r := range meta.Access().Rules().List() {
		if _, ok := acl.DistinguishedNameOf(r.Principal); ok && metadata.ReasonACLNeverMatches(r) == "" {
			n.cfg.Logger.Warn("an ACL for a distinguished name begins to apply with this upgrade: "+
				"if you do not want it, run mrctl acl remove", "acl", quote.Printable(r.String()))
		}
	}

	b := new(store.Batch)
	store.PutFormatVersion(b, raftcore.OldestRunningVersion)
	if err := n.kv.Commit(b, true); err != nil {
		return &StorageError{err}
	}

	self.Format = uint32(raftcore.OldestRunningVersion)
	n.setIdentity(self)
	n.cfg.Logger.Info("upgraded the data directory: releases before "+oldestRunningRelease+" cannot open it",
		"from_version", from, "version", self.Version())
	return nil
}

package node

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/multiraftd/multiraftd/node/datadir"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// A data directory below raftcore.OldestRunningVersion is upgraded when a node starts on it:
//
//  1. checkNoOldPeerRuns reads the directory without changing it, and probes the node's peers.
//  2. datadir.Open raises the version file, so that older builds refuse the directory.
//  3. The store opens, and datadir.RaiseFormat commits the new format.
//  4. The controller records the version in the cluster metadata.
//
// That equals a forced finalization. It is safe even if step 1 misses an older node: the transport
// rejects that node, which to Raft is only partitioned. Step 1 keeps an operator who tries a rolling
// upgrade from losing the way back.

// checkNoOldPeerRuns returns a *DataError if the data directory needs an upgrade, and a node of its
// cluster runs a build that would be locked out by it.
func (n *Node) checkNoOldPeerRuns(ctx context.Context) error {
	dir := n.cfg.DataDir
	if needsUpgrade, err := datadir.NeedsUpgrade(dir); !needsUpgrade {
		return err
	}

	kv, err := datadir.OpenOffline(dir, false)
	if err != nil {
		return err
	}

	self, err := loadIdentity(kv, n.cfg)
	if err != nil || self.Cluster == "" {
		return errors.Join(err, kv.Close())
	}

	meta, err := datadir.LoadMetadata(kv)
	if err := errors.Join(err, kv.Close()); err != nil {
		return &StorageError{Err: datadir.WithReplacementHint(err, self.NodeID)}
	}

	addrs, err := storedPeerAddrs(self, meta)
	if err != nil {
		return &DataError{Reason: fmt.Sprintf("cannot parse the peer addresses stored in the data directory: %v", err)}
	}

	for _, peer := range n.probeAll(ctx, append(addrs, n.cfg.Join...)) {
		if peer.GetClusterId() == self.Cluster && isTooOld(peer) {
			return &DataError{Reason: fmt.Sprintf("cannot upgrade data directory %s: %s. "+
				"Stop all nodes and then start them with this release, or do a rolling upgrade to %s first. "+
				"The directory is unchanged", dir, describeOldPeer(peer), oldestRunningRelease)}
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

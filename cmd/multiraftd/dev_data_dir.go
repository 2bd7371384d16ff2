package main

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/multiraftd/multiraftd/node"
	"github.com/multiraftd/multiraftd/node/datadir"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// storedDevCluster describes the cluster in a data directory of "multiraftd dev". The zero value
// stands for a directory without a cluster.
type storedDevCluster struct {
	bootstrap map[raftcore.NodeID]string // the peer addresses of the first start
	isFormed  bool                       // all nodes have completed the bootstrap
}

func devNodeDir(dir string, id raftcore.NodeID) string {
	return filepath.Join(dir, fmt.Sprintf("node%d", id))
}

// readDevDataDir reads the identities of the nodes in dir, and changes nothing. It returns a
// *node.DataError unless they are the nodes of one development cluster.
func readDevDataDir(dir string) (storedDevCluster, error) {
	refuse := func(format string, args ...any) (storedDevCluster, error) {
		return storedDevCluster{}, &node.DataError{Reason: fmt.Sprintf("cannot use data directory %s: %s. "+
			"To start a new cluster, set --data-dir to another directory", dir, fmt.Sprintf(format, args...))}
	}

	if hasStore(dir) && datadir.StartSettings(dir) == "" && strings.HasPrefix(filepath.Base(dir), "node") {
		return refuse("the directory belongs to one node. If that is a node of a development cluster, use %s",
			filepath.Dir(filepath.Clean(dir)))
	}
	if hasStore(dir) {
		return refuse("the directory belongs to a node of another cluster, which multiraftd start can run")
	}

	var first store.Node
	var bootstrap map[raftcore.NodeID]string
	stateByNode := map[raftcore.NodeID]raftv1.StoreState{}
	for id := raftcore.NodeID(1); id <= devNodesMax; id++ {
		self, isStored, err := readNodeIdentity(devNodeDir(dir, id))
		isExtra := first.NodeID > 0 && int(id) > len(bootstrap)
		switch {
		case isExtra && (err != nil || self.Cluster == first.Cluster):
			continue // a node that has joined from another process, which may hold its lock
		case err != nil:
			return storedDevCluster{}, err
		case !isStored:
			continue
		case datadir.StartSettings(devNodeDir(dir, id)) != "":
			return refuse("node%d belongs to another cluster, which multiraftd start has run. If it is a node of "+
				"your development cluster, delete %s",
				id, filepath.Join(devNodeDir(dir, id), "store", "last-start.json"))
		case self.NodeID != id || self.Bootstrap == "":
			return refuse("node%d does not hold node %[1]d of a development cluster", id)
		case first.NodeID == 0:
			first = self
			if bootstrap, err = node.ParseBootstrap(self.Bootstrap); err != nil {
				return refuse("node%d has an invalid list of nodes: %v", id, err)
			}
		case self.Cluster != first.Cluster:
			return refuse("node%d and node%d belong to different clusters", first.NodeID, id)
		}
		stateByNode[id] = self.State
	}

	if first.NodeID == 0 {
		return storedDevCluster{}, nil
	}

	formedCount := 0
	for _, state := range stateByNode {
		if state == raftv1.StoreState_STORE_STATE_FORMED {
			formedCount++
		}
	}

	for id := raftcore.NodeID(1); int(id) <= len(bootstrap); id++ {
		if _, isStored := stateByNode[id]; !isStored && formedCount > 0 {
			return refuse("its cluster has %d nodes, but the data of node%d is missing", len(bootstrap), id)
		}
	}
	return storedDevCluster{bootstrap: bootstrap, isFormed: formedCount == len(bootstrap)}, nil
}

// hasStore reports whether dir is a node's data directory whose store has been created.
func hasStore(dir string) bool {
	entries, _ := os.ReadDir(filepath.Join(dir, "store")) // starting the node reports an unreadable directory
	return slices.ContainsFunc(entries, func(e os.DirEntry) bool {
		return strings.HasPrefix(e.Name(), "marker.manifest.") || strings.HasSuffix(e.Name(), ".sst")
	})
}

func readNodeIdentity(dir string) (self store.Node, isStored bool, err error) {
	if !hasStore(dir) {
		return store.Node{}, false, nil
	}

	kv, err := datadir.OpenOffline(dir, false)
	if err != nil {
		return store.Node{}, false, err
	}
	defer func() { err = errors.Join(err, kv.Close()) }()

	view, err := kv.View()
	if err != nil {
		return store.Node{}, false, err
	}

	self, isStored, err = store.LoadNodeRecord(view)
	return self, isStored, errors.Join(err, view.Close())
}

// configureMembership sets how a node finds the others. peers has the peer addresses of this run.
func (s storedDevCluster) configureMembership(cfg *node.Config, peers map[raftcore.NodeID]string) {
	switch {
	case s.isFormed:
		// The ports may differ from those of the last run.
		for _, id := range slices.Sorted(maps.Keys(peers)) {
			if id != cfg.ID {
				cfg.Join = append(cfg.Join, peers[id])
			}
		}
	case s.bootstrap != nil:
		// An interrupted bootstrap can continue only at its original addresses.
		cfg.Bootstrap = s.bootstrap
		cfg.PeerAddr = s.bootstrap[cfg.ID]
		cfg.AdvertisePeer = ""
	default:
		cfg.Bootstrap = peers
	}
}

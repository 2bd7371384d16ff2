package node

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"strings"
	"time"

	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/transport/dial"
)

// DataError reports that a node cannot run on its data directory. The stored data is left
// unchanged.
type DataError struct{ Reason string }

// Error returns Reason.
func (e *DataError) Error() string { return e.Reason }

// founder founds a cluster together with the other nodes of the bootstrap set (rule 26):
//
//	EMPTY ----> FOUNDING ----> FORMED
//	  |  all answer, none is FORMED:  |  all show FOUNDING or FORMED with my UUID and hash:
//	  |  the lowest id draws the UUID |  write FORMED and group 1's first batch together
//	  |  when all are EMPTY, the
//	  |  others adopt a FOUNDING one's
//
// Each step is one synced batch, so that a crash continues where it was. Stricter than the rule in one point:
// EMPTY is left only when every listed node has answered in the same round. Otherwise a wiped member could
// adopt from one that lags in FOUNDING while another, out of reach, is FORMED and counts on what was wiped.
type founder struct {
	self  store.Node
	kv    store.KV
	peers map[raftcore.NodeID]string // the bootstrap set, without this node
	probe func(ctx context.Context, addr string) (*raftv1.ProbeResponse, error)
	uuid  func() string
	// raise keeps earlier builds out, before the store says that it is of a later version; nil = nobody has to.
	raise func(raftcore.Version) error
	// saved is told each state that has become durable, so that Probe shows it.
	saved func(store.Node)
	log   *slog.Logger
}

// probeInterval is the pause between two rounds; probeTimeout bounds one question.
const (
	probeInterval = 100 * time.Millisecond
	probeTimeout  = 2 * time.Second
	reportEvery   = 50 // rounds between two reports of what is missing
)

// run returns when the store is FORMED.
func (f *founder) run(ctx context.Context) error {
	for round := 0; f.self.State != raftv1.StoreState_STORE_STATE_FORMED; round++ {
		waiting, err := f.round(ctx)
		if err != nil {
			return err
		}
		if waiting == "" {
			continue
		}
		if round%reportEvery == 0 {
			f.log.Info("bootstrapping the cluster", "waiting", waiting)
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("bootstrapping the cluster: %s: %w", waiting, ctx.Err())
		case <-time.After(probeInterval):
		}
	}
	return nil
}

// round asks every peer and takes at most one step. waiting says what it could not do without; empty = it
// took a step.
func (f *founder) round(ctx context.Context) (waiting string, err error) {
	answers := map[raftcore.NodeID]*raftv1.ProbeResponse{}
	for _, id := range sortedIDs(f.peers) {
		answer, err := f.ask(ctx, id)
		if err != nil {
			return fmt.Sprintf("node %d at %s is unreachable: %s", id, f.peers[id], dial.Cause(err)), nil
		}
		if err := f.check(id, answer); err != nil {
			return "", err
		}
		answers[id] = answer
	}
	if f.self.State == raftv1.StoreState_STORE_STATE_FOUNDING {
		return f.form(answers)
	}
	return f.found(answers)
}

func (f *founder) ask(ctx context.Context, id raftcore.NodeID) (*raftv1.ProbeResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	return f.probe(ctx, f.peers[id])
}

// check refuses what can't be right whatever this node's state is.
func (f *founder) check(id raftcore.NodeID, a *raftv1.ProbeResponse) error {
	if a.GetNodeId() != uint64(id) {
		return &DataError{fmt.Sprintf("--bootstrap lists node %d at %s, but the node at that address is node %d", id, f.peers[id], a.GetNodeId())}
	}
	formed := a.GetState() == raftv1.StoreState_STORE_STATE_FORMED
	if formed && f.self.State == raftv1.StoreState_STORE_STATE_EMPTY {
		return &DataError{fmt.Sprintf("cluster %s already exists (node %d is a member), but this data directory is empty. "+
			"This node (node %d) cannot rejoin without its data, because it may have lost writes that it acknowledged. "+
			"Restore the data directory of node %d, or replace the node. To replace it, run mrctl node remove %d --force, "+
			"then start it on an empty data directory with --join %s instead of --node-id and --bootstrap", a.GetClusterId(), id, f.self.NodeID, f.self.NodeID, f.self.NodeID, f.peers[id])}
	}
	if !formed && !bytes.Equal(a.GetBootstrapHash(), bootstrapHash(f.self.Bootstrap)) {
		return &DataError{fmt.Sprintf("node %d at %s was started with a different --bootstrap list than this node (%s): all nodes must use the same list", id, f.peers[id], f.self.Bootstrap)}
	}
	if f.self.Cluster != "" && a.GetClusterId() != "" && a.GetClusterId() != f.self.Cluster {
		return &DataError{fmt.Sprintf("node %d at %s belongs to cluster %s, but this node belongs to cluster %s", id, f.peers[id], a.GetClusterId(), f.self.Cluster)}
	}
	return nil
}

// found leaves EMPTY.
func (f *founder) found(answers map[raftcore.NodeID]*raftv1.ProbeResponse) (waiting string, err error) {
	next := f.self
	for _, id := range sortedIDs(f.peers) {
		if uuid := answers[id].GetClusterId(); uuid != "" {
			if next.Cluster != "" && next.Cluster != uuid {
				return "", &DataError{fmt.Sprintf("the nodes in --bootstrap have two different cluster IDs, %s and %s: choose one cluster to keep, and empty the data directories of the nodes that have the other ID", next.Cluster, uuid)}
			}
			next.Cluster = uuid
		}
	}
	if next.Cluster == "" {
		if lowest := sortedIDs(f.peers); len(lowest) > 0 && lowest[0] < f.self.NodeID {
			return fmt.Sprintf("node %d, which has the lowest ID in --bootstrap, has not generated the cluster ID yet", lowest[0]), nil
		}
		next.Cluster = f.uuid()
	}
	next.State = raftv1.StoreState_STORE_STATE_FOUNDING
	b := new(store.Batch)
	return "", f.save(b, next)
}

// form leaves FOUNDING: the state and the metadata group's birth are one batch.
func (f *founder) form(answers map[raftcore.NodeID]*raftv1.ProbeResponse) (waiting string, err error) {
	members, version := map[raftcore.ReplicaID]raftcore.NodeID{raftcore.ReplicaID(f.self.NodeID): f.self.NodeID}, raftcore.VersionKnown
	for _, id := range sortedIDs(f.peers) {
		if answers[id].GetState() == raftv1.StoreState_STORE_STATE_EMPTY {
			return fmt.Sprintf("node %d has not stored the cluster ID yet; the cluster starts when every node in --bootstrap has stored the ID", id), nil
		}
		members[raftcore.ReplicaID(id)] = id
		version = min(version, raftcore.Version(answers[id].GetVersion()))
	}
	next := f.self
	next.State = raftv1.StoreState_STORE_STATE_FORMED
	b := new(store.Batch)
	store.PutBirth(b, store.Birth{Group: raftcore.MetadataGroup, Replica: raftcore.ReplicaID(f.self.NodeID), Members: members})
	if version.Has(raftcore.FeatureVersionedState) { // all founders know it: the cluster begins with it
		if f.raise != nil {
			if err := f.raise(version); err != nil {
				return "", err
			}
		}
		next.Format = uint32(version)
	}
	return "", f.save(b, next)
}

func (f *founder) save(b *store.Batch, next store.Node) error {
	store.PutNode(b, next)
	if err := f.kv.Commit(b, true); err != nil {
		return err
	}
	f.self = next
	f.saved(next)
	f.log.Info("bootstrapping the cluster", "state", strings.TrimPrefix(next.State.String(), "STORE_STATE_"), "cluster", next.Cluster)
	return nil
}

package tiering

import (
	"errors"
	"fmt"
	"hash/fnv"
	"slices"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
)

// A node can have a directory that the others do not share, or a copy of their bucket. It would then
// upload the only copy of some records to a place where no other node finds it. Each node therefore
// writes an object under nodesPrefix, whose name changes whenever any node starts. A node uploads only
// once it has seen the current objects of a majority.
const nodesPrefix = "nodes/"

// ErrNotShared also occurs for a moment after a node has started.
var ErrNotShared = errors.New("give all nodes the same object store or mounted directory")

// Epoch holds the facts whose change makes a node write its object again.
type Epoch struct {
	revision uint64 // of the claim, which may be for an emptied bucket
	starts   uint64 // hash of the nodes' start numbers; 0 before the first claim
}

// EpochOf returns the current Epoch of a cluster.
func EpochOf(meta *metadata.State) Epoch {
	claimed := metadata.RemoteStorageOf(meta)
	if claimed == nil {
		return Epoch{}
	}

	starts := fnv.New64a()
	for _, n := range meta.Nodes() {
		fmt.Fprintln(starts, n.GetNodeId(), n.GetStartNumber())
	}
	return Epoch{claimed.GetRevision(), starts.Sum64()}
}

func (e Epoch) objectOf(node uint64) string {
	return fmt.Sprintf("%s%d/%016x", nodesPrefix, node, e.starts)
}

// Announce writes the node's object, unless it has done so in the current Epoch. That also shows
// whether the node can write to the bucket.
func (s *Storage) Announce() error {
	meta := s.Metadata()
	epoch, last := EpochOf(meta), s.announcedEpoch.Load()
	if err := s.CheckLocation(); err != nil || last != nil && *last == epoch {
		return err
	}

	current := epoch.objectOf(uint64(s.Node))
	if err := s.Bucket.Put(current, []byte("\n")); err != nil {
		return fmt.Errorf("write to %s: %w", s.Location, err)
	}

	// During a conflict, the node's other objects may be those of a clone.
	if claimed := metadata.RemoteStorageOf(meta); claimed != nil && !claimed.GetHasConflict() &&
		(last == nil || last.starts != epoch.starts) {
		if err := s.Bucket.List(fmt.Sprint(nodesPrefix, s.Node, "/"), func(name string) error {
			if name == current || name == EpochOf(s.Metadata()).objectOf(uint64(s.Node)) {
				return nil
			}
			return s.Bucket.Delete(name)
		}); err != nil {
			return fmt.Errorf("delete from %s: %w", s.Location, err)
		}
	}

	s.announcedEpoch.Store(&epoch)
	return nil
}

// CheckUpload returns an error unless Bucket is the one that the cluster has claimed, and that a
// majority of the nodes share.
func (s *Storage) CheckUpload() (err error) {
	defer func() { s.isFailing.Store(err != nil && !errors.Is(err, ErrNotClaimed)) }()

	if err := s.Announce(); err != nil {
		return err
	}

	// Until the node is registered, the Epoch may be from before its start.
	meta := s.Metadata()
	self, _ := meta.Node(s.Node)
	if claimed := metadata.RemoteStorageOf(meta); claimed == nil || claimed.GetIsClaiming() ||
		self.GetStartNumber() < s.StartNumber {
		return ErrNotClaimed
	}

	if _, err := s.readToken(ownerObject); err != nil {
		return err
	}
	return s.checkShared(meta)
}

// IsFailing reports whether the latest CheckUpload has failed.
func (s *Storage) IsFailing() bool { return s.isFailing.Load() }

func (s *Storage) checkShared(meta *metadata.State) error {
	epoch := EpochOf(meta)
	if last := s.sharedEpoch.Load(); last != nil && *last == epoch {
		return nil
	}

	var seen []uint64
	if err := s.Bucket.List(nodesPrefix, func(name string) error {
		for _, n := range meta.Nodes() {
			if id := n.GetNodeId(); name == epoch.objectOf(id) && !slices.Contains(seen, id) {
				seen = append(seen, id)
			}
		}
		return nil
	}); err != nil {
		return fmt.Errorf("list %s: %w", s.Location, err)
	}

	if len(seen) < raftcore.QuorumSize(len(meta.Nodes())) {
		return fmt.Errorf("only nodes %v of %d have recently written to %s, so it may be a copy or not shared: %w",
			seen, len(meta.Nodes()), s.Location, ErrNotShared)
	}
	s.sharedEpoch.Store(&epoch)
	return nil
}

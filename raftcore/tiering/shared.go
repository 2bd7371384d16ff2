package tiering

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"github.com/multiraftd/multiraftd/raftcore"
)

// A node can have a directory that the others do not share, or a copy of their bucket, and that can
// change while it runs. It would then upload the only copy of some records to a place where no other
// node finds it. An object is therefore committed only after a majority of the nodes have found it.
//
// A node applies the same test to a probe, which is a short-lived object under probePrefix. That shows a
// wrong bucket before any upload, and shows when it has been corrected.
const (
	probePrefix     = "probes/"
	probeNameFormat = probePrefix + "%d/%d-%016x" // node ID, start number, random number
)

// ErrNotShared also occurs while most other nodes are down or starting.
var ErrNotShared = errors.New("give all nodes the same object store or mounted directory. " +
	"New objects are in the one that most nodes have; delete no copy before mrctl remote verify passes")

// errUnconfirmed means that no majority finds or misses an object, so this node's bucket may be right.
var errUnconfirmed = errors.New("too few nodes are running with the same bucket")

// IsFindable reports whether name is that of a probe or of an object with records. A node looks for no
// other name on request.
func IsFindable(name string) bool {
	var node, start, random uint64
	if _, err := fmt.Sscanf(name, probeNameFormat, &node, &start, &random); err == nil {
		return name == fmt.Sprintf(probeNameFormat, node, start, random)
	}

	topicID, partition, isOfPartition := PartitionOfObject(name)
	_, isName := ParseObjectName(strings.TrimPrefix(name, PartitionPrefix(topicID, partition)))
	return isOfPartition && isName
}

// Find returns nil if the node's bucket has the object. The error matches ErrObjectMissing only if the
// bucket works and is not empty, so that it or the writer's bucket is a copy.
func (s *Storage) Find(name string) error {
	if err := s.CheckLocation(); err != nil {
		return err
	}

	_, err := s.Bucket.GetRange(name, 0, 1)
	if errors.Is(err, ErrObjectMissing) {
		_, ownerErr := s.readToken(ownerObject)
		return cmp.Or(ownerErr, err)
	}
	return err
}

// findAtMajority returns nil if a majority of the nodes find an object that this node's bucket has.
func (s *Storage) findAtMajority(name string) error {
	var peers []raftcore.NodeID
	for _, n := range s.Metadata().Nodes() {
		if id := raftcore.NodeID(n.GetNodeId()); id != s.Node {
			peers = append(peers, id)
		}
	}
	if len(peers) == 0 {
		return nil
	}

	err := s.FindAtPeers(name, peers, raftcore.QuorumSize(len(peers)+1)-1)
	if err == nil {
		return nil
	}

	// The object is not lost, so the result must not match ErrObjectMissing.
	cause := errUnconfirmed
	if errors.Is(err, ErrObjectMissing) {
		cause = errors.New("it may be a copy, or the other nodes may use one")
	}
	return fmt.Errorf("no majority of the nodes finds what this node writes to %s (%v): %w; %w",
		s.Location, err, cause, ErrNotShared)
}

// CheckWrite returns an error unless the node can write and delete an object.
func (s *Storage) CheckWrite() error { return s.withProbe(func(string) error { return nil }) }

// ProbeMajority returns an error unless a majority of the nodes find a new probe.
func (s *Storage) ProbeMajority() error { return s.withProbe(s.findAtMajority) }

// withProbe writes a new probe, calls f, and deletes the probe.
func (s *Storage) withProbe(f func(name string) error) error {
	if err := s.CheckLocation(); err != nil {
		return err
	}

	// Probes must not accumulate while the bucket refuses deletions.
	if name := s.undeletedProbe.Swap(nil); name != nil {
		if err := s.deleteProbe(*name); err != nil {
			return err
		}
	}

	name := fmt.Sprintf(probeNameFormat, s.Node, s.StartNumber, s.Random())
	if err := s.Bucket.Put(name, []byte("\n")); err != nil {
		return fmt.Errorf("write to %s: %w", s.Location, err)
	}

	result := f(name)
	return cmp.Or(s.deleteProbe(name), result)
}

func (s *Storage) deleteProbe(name string) error {
	if err := s.Bucket.Delete(name); err != nil {
		s.undeletedProbe.Store(&name)
		return fmt.Errorf("delete from %s: %w", s.Location, err)
	}
	return nil
}

// DeleteOldProbes deletes the probes that earlier starts of the node have left in the bucket.
func (s *Storage) DeleteOldProbes() error {
	prefix := fmt.Sprint(probePrefix, s.Node, "/")
	if err := s.Bucket.List(prefix, func(name string) error {
		if strings.HasPrefix(name, fmt.Sprint(prefix, s.StartNumber, "-")) {
			return nil
		}
		return s.Bucket.Delete(name)
	}); err != nil {
		return fmt.Errorf("delete old probes from %s: %w", s.Location, err)
	}
	return nil
}

// CheckShared returns an error unless Bucket is the one that the cluster has claimed, and a majority of
// the nodes find a new probe in it.
func (s *Storage) CheckShared() error {
	err := s.checkClaimed()
	if err == nil {
		err = s.ProbeMajority()
	}
	return s.recordCheck(err)
}

// CheckUpload is like CheckShared, but writes no probe if the latest check has succeeded.
func (s *Storage) CheckUpload() error {
	if !s.isShared.Load() {
		return s.CheckShared()
	}
	if err := s.checkClaimed(); err != nil {
		return s.recordCheck(err)
	}
	return nil
}

func (s *Storage) checkClaimed() error {
	if err := s.CheckLocation(); err != nil {
		return err
	}
	if claimed := s.Metadata().RemoteStorage(); claimed == nil || claimed.GetIsClaiming() {
		return ErrNotClaimed
	}

	_, err := s.readToken(ownerObject)
	return err
}

// recordCheck returns its argument.
func (s *Storage) recordCheck(err error) error {
	s.isShared.Store(err == nil)
	isFailing := err != nil && !errors.Is(err, ErrNotClaimed)
	s.isFailing.Store(isFailing)
	s.isUnreadable.Store(isFailing && (!errors.Is(err, errUnconfirmed) || s.hasMissedObject.Load()))
	if err == nil {
		s.hasMissedObject.Store(false)
	}
	return err
}

// IsFailing reports whether the latest check of the bucket has failed.
func (s *Storage) IsFailing() bool { return s.isFailing.Load() }

// IsUnreadable is like IsFailing, but false if the cause may lie with the other nodes.
func (s *Storage) IsUnreadable() bool { return s.isUnreadable.Load() }

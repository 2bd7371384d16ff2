package metadata

import (
	"errors"
	"fmt"
	"math"

	"github.com/cespare/xxhash/v2"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// FirstTopicIDMax bounds where a cluster begins to count its topics: ids stay below 2^53, which is as far as numbers of JSON
// are exact, however many topics there will be.
const FirstTopicIDMax = 1 << 52

// Version returns what the cluster may use. It never falls.
func (s *State) Version() raftcore.Version { return max(raftcore.Version2, s.version) }

// KnownByAll returns the latest version that all nodes know, and the nodes that know less than others, by id.
func (s *State) KnownByAll() (v raftcore.Version, behind []raftcore.NodeID) {
	least, most := raftcore.Version(math.MaxUint32), raftcore.Version2
	for _, n := range s.nodes {
		least, most = min(least, knownBy(n)), max(most, knownBy(n))
	}
	for _, n := range s.nodes {
		if knownBy(n) < most {
			behind = append(behind, raftcore.NodeID(n.GetNodeId()))
		}
	}
	return min(least, most), behind
}

func knownBy(n *metav1.Node) raftcore.Version {
	return max(raftcore.Version2, raftcore.Version(n.GetRules()))
}

// Raising returns the command that raises a cluster to a version. From there on it counts its topics from a number that its own
// id decides.
func Raising(v raftcore.Version, cluster string) *metav1.Command {
	return &metav1.Command{Command: &metav1.Command_RaiseVersion{RaiseVersion: &metav1.RaiseVersion{
		Version: uint32(v), FirstTopicId: 1 + xxhash.Sum64String(cluster)%FirstTopicIDMax}}}
}

// raiseVersion is not refused for what nodes know: who proposes it has looked, and a build that does not know the version can't
// read the entry that it stands in.
func (m *Machine) raiseVersion(c *metav1.RaiseVersion, by raftcore.Version, b *store.Batch) raftcore.Outcome {
	v := raftcore.Version(c.GetVersion())
	switch {
	case v > by:
		return refused(invalid("version", "cannot raise the cluster version to %d: the Raft entry with this command must use the new version's format, but uses version %d", v, by))
	case c.GetFirstTopicId() > FirstTopicIDMax:
		return refused(invalid("first_topic_id", "cannot start allocating topic IDs at %d: the starting ID must be at most %d", c.GetFirstTopicId(), int64(FirstTopicIDMax)))
	case v <= m.state.Version():
		return raftcore.Outcome{Verdict: raftcore.Duplicate}
	}
	a := m.state.allocators
	a.Topic = max(a.Topic, c.GetFirstTopicId())
	m.state = withAllocators(m.state, a)
	m.state = withVersion(m.state, v)
	set(b, m.key(versionSpace, nil), &metav1.ClusterVersion{Version: c.GetVersion()})
	return raftcore.Outcome{}
}

// mayMeet refuses a node whose build does not know what the cluster uses.
func (t *table) mayMeet(n *metav1.Node) error {
	if known := knownBy(n); known < t.state.Version() {
		return fmt.Errorf("%w: the cluster uses version %d, but node %d supports versions up to %d", ErrOldBuild, t.state.Version(), n.GetNodeId(), known)
	}
	return nil
}

func (m *Machine) loadVersion(v store.View) error {
	value, err := v.Get(m.key(versionSpace, nil))
	if errors.Is(err, store.ErrNotFound) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("metadata: read the cluster version: %w", err)
	}
	var c metav1.ClusterVersion
	if err := decode(value, &c); err != nil {
		return fmt.Errorf("decode the cluster version: %w", err)
	}
	m.state.version = raftcore.Version(c.GetVersion())
	if m.state.version > raftcore.VersionKnown {
		return &raftcore.NewerError{What: "reading the stored cluster metadata", Has: m.state.version}
	}
	return nil
}

// topicIDsFit says whether so many topics can have been created: each has a group at least, unless ids have begun anew.
func (t *table) topicIDsFit(a Allocators) bool {
	return t.state.version.Has(raftcore.FeatureVersionedState) || a.Topic-firstIDs.Topic <= uint64(a.Group-firstIDs.Group)
}

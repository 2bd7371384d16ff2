package metadata

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/multiraftd/multiraftd/internal/topicsetting"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
)

// IsTiered reports whether tiered storage is on for a topic with config c, which may be nil.
func IsTiered(c *metav1.TopicConfig) bool {
	value, _ := LookupSetting(c, topicsetting.RemoteStorageEnable)
	return value == "true"
}

// UsesRemoteStorage reports whether the bucket may have objects of a topic, even a deleted one.
func (s *State) UsesRemoteStorage() bool {
	wasTiered := func(t *metav1.Topic) bool { return t.GetConfig().GetWasTiered() }
	return len(s.purgedTopics) > 0 || s.HasTopic(wasTiered) ||
		slices.ContainsFunc(s.deletedTopics, func(d *metav1.DeletedTopic) bool { return wasTiered(d.GetTopic()) })
}

// applyTieringRules validates a new or changed topic, and records in it whether it was ever tiered or
// compacted. A partition cannot have both objects and compacted records. before is nil for a new topic.
func (t *machineState) applyTieringRules(before, next *metav1.Topic, entryVersion raftcore.Version) error {
	if !entryVersion.Has(raftcore.FeatureTieredStorage) {
		return nil // the proposer rejects the setting
	}

	if next.GetConfig() != nil {
		next.Config.WasTiered = before.GetConfig().GetWasTiered() || IsTiered(next.GetConfig())
	}
	next.WasCompacted = before.GetWasCompacted() ||
		before.GetConfig().GetCompacting() && !next.GetConfig().GetCompacting()

	compacts := CleanupPolicyOf(next.GetConfig()).Compact
	switch {
	case before.GetConfig().GetWasTiered() && compacts:
		return invalidFieldErrorf("settings", "%s cannot include %s, because the topic uses or has used tiered storage",
			topicsetting.CleanupPolicy, CompactPolicy)
	case next.GetConfig().GetWasTiered() && (compacts || next.GetWasCompacted()):
		return invalidFieldErrorf("settings", "%s cannot be true for a topic that is or was compacted",
			topicsetting.RemoteStorageEnable)
	case IsTiered(next.GetConfig()) && !IsTiered(before.GetConfig()):
		if err := t.state.CheckRemoteStorageOfNodes(); err != nil {
			return invalidFieldErrorf("settings", "%v", err)
		}
	}
	return nil
}

// CheckRemoteStorageOfNodes returns an error unless all nodes have the cluster's remote storage. Any of
// them can become a partition's leader, which reads the objects.
func (s *State) CheckRemoteStorageOfNodes() error {
	want := s.remoteStorage.GetLocation()
	var missing, different []uint64
	for _, n := range s.nodes {
		want = cmp.Or(want, n.GetRemoteStorage())
		switch {
		case n.GetStartNumber() == 0: // still joining
		case n.GetRemoteStorage() == "":
			missing = append(missing, n.GetNodeId())
		case n.GetRemoteStorage() != want:
			different = append(different, n.GetNodeId())
		}
	}

	switch {
	case len(missing) > 0:
		return fmt.Errorf("tiered storage needs a bucket, but nodes %v have none: "+
			"restart them with --remote-storage %s", missing, cmp.Or(want, "s3://BUCKET/PATH"))
	case len(different) > 0:
		return fmt.Errorf("tiered storage needs the same bucket on all nodes, but nodes %v "+
			"have another one: restart them with --remote-storage %s", different, want)
	}
	return nil
}

package metadata

import (
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// checkRestoreSupported rejects the mark of a restored topic, unless it is nil, before the cluster
// version has it.
func checkRestoreSupported(r *metav1.TopicRestore, entryVersion raftcore.Version) error {
	if r == nil || entryVersion.Has(raftcore.FeatureCompleteCopies) {
		return nil
	}
	return invalidFieldErrorf("restore",
		"cluster version %d cannot mark restored topics; upgrade all nodes, then run mrctl cluster finalize",
		entryVersion)
}

// updateRestore stores the progress of the restore that created t. A finished restore stays finished.
func (m *topicCommandHandler) updateRestore(
	t *metav1.Topic, update *metav1.TopicRestore, entryVersion raftcore.Version, b *store.Batch,
) raftcore.Outcome {
	if err := checkRestoreSupported(update, entryVersion); err != nil {
		return refusedOutcome(err)
	}
	if t.GetRestore() == nil {
		return refusedOutcome(invalidFieldErrorf("restore_state", "topic %s was not created by a restore", t.GetName()))
	}

	next := shallowCopyTopic(t)
	next.Restore = &metav1.TopicRestore{
		StartMs:        t.GetRestore().GetStartMs(),
		TimeMs:         update.GetTimeMs(),
		Finished:       update.GetFinished() || t.GetRestore().GetFinished(),
		SchemasUnknown: t.GetRestore().GetSchemasUnknown(),
	}

	m.state = withTopicReplaced(m.state, next)
	putProtoMessage(b, m.storeKeyForIDs(topicKeySpace, t.GetTopicId()), next)
	return raftcore.Outcome{Value: next}
}

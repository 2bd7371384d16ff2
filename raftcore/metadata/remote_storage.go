package metadata

import (
	"cmp"
	"slices"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// RemoteStorage returns the state of the cluster's bucket, or nil if the cluster has never used one.
func (s *State) RemoteStorage() *metav1.RemoteStorage { return s.remoteStorage }

// PurgedTopics returns the purged topics whose objects are yet to be deleted, sorted by ID.
func (s *State) PurgedTopics() []*metav1.PurgedTopic { return s.purgedTopics }

// applyRemoteStorageCommand returns raftcore.Duplicate for a command that was based on an earlier state.
func (t *machineState) applyRemoteStorageCommand(
	command any, entryVersion raftcore.Version, b *store.Batch,
) raftcore.Outcome {
	if !entryVersion.Has(raftcore.FeatureTieredStorage) {
		return raftcore.Outcome{Verdict: raftcore.Invalid}
	}

	next := *t.state
	switch c := command.(type) {
	case *metav1.Command_SetRemoteStorage:
		if c.SetRemoteStorage.GetRevision() != next.remoteStorage.GetRevision()+1 {
			return raftcore.Outcome{Verdict: raftcore.Duplicate}
		}
		next.remoteStorage = c.SetRemoteStorage
		putProtoMessage(b, t.storeKey(remoteStorageKeySpace, nil), next.remoteStorage)

	case *metav1.Command_DatePurgedTopic:
		i, ok := next.findPurgedTopic(c.DatePurgedTopic.GetTopicId())
		if !ok || next.purgedTopics[i].GetTimeMs() != 0 {
			return raftcore.Outcome{Verdict: raftcore.Duplicate}
		}
		next.purgedTopics = slices.Clone(next.purgedTopics)
		next.purgedTopics[i] = c.DatePurgedTopic
		putProtoMessage(b, t.storeKeyForIDs(purgedTopicKeySpace, c.DatePurgedTopic.GetTopicId()), c.DatePurgedTopic)

	case *metav1.Command_ForgetPurgedTopic:
		i, ok := next.findPurgedTopic(c.ForgetPurgedTopic)
		if !ok {
			return raftcore.Outcome{Verdict: raftcore.Duplicate}
		}
		next.purgedTopics = slices.Concat(next.purgedTopics[:i], next.purgedTopics[i+1:])
		b.Delete(t.storeKeyForIDs(purgedTopicKeySpace, c.ForgetPurgedTopic))
	}

	t.state = &next
	return raftcore.Outcome{}
}

func (s *State) findPurgedTopic(id uint64) (int, bool) {
	return slices.BinarySearchFunc(s.purgedTopics, id, func(p *metav1.PurgedTopic, id uint64) int {
		return cmp.Compare(p.GetTopicId(), id)
	})
}

// scheduleObjectDeletion lists a topic that can no longer be undeleted, if it may have objects. No
// object is deleted merely because the metadata lacks its topic.
func (t *machineState) scheduleObjectDeletion(topic *metav1.Topic, b *store.Batch) {
	if !topic.GetConfig().GetWasTiered() {
		return
	}

	purged := &metav1.PurgedTopic{TopicId: topic.GetTopicId()}
	next := *t.state
	i, _ := next.findPurgedTopic(topic.GetTopicId())
	next.purgedTopics = slices.Insert(slices.Clone(next.purgedTopics), i, purged)
	t.state = &next
	putProtoMessage(b, t.storeKeyForIDs(purgedTopicKeySpace, topic.GetTopicId()), purged)
}

func (m *stateLoader) loadRemoteStorage(ids []uint64, value []byte) error {
	if len(ids) > 0 {
		return corruptErrorf("the database key of the remote storage has the unexpected suffix %d", ids)
	}
	m.state.remoteStorage = new(metav1.RemoteStorage)
	return decodeStoredMessage(value, m.state.remoteStorage)
}

func (m *stateLoader) loadPurgedTopic(ids []uint64, value []byte) error {
	p := new(metav1.PurgedTopic)
	if err := decodeStoredMessage(value, p); err != nil {
		return err
	}
	if _, exists := m.state.Known(p.GetTopicId()); exists || !slices.Equal(ids, []uint64{p.GetTopicId()}) {
		return corruptErrorf("the record of purged topic %d, stored under database key %d, is invalid",
			p.GetTopicId(), ids)
	}

	m.state.purgedTopics = append(m.state.purgedTopics, p)
	return nil
}

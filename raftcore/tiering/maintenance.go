package tiering

import (
	"fmt"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
)

// Maintain takes the next step of the metadata leader: it claims the bucket, keeps the claim current,
// and deletes the objects of purged topics. nowMillis must be a time on which the nodes' clocks agree.
//
// If it returns a command, the caller proposes it, and calls Maintain again once its copy of the
// metadata has changed. Otherwise the next call is due within TokenLifetimeMillis.
func (s *Storage) Maintain(nowMillis int64) (*metav1.Command, error) {
	meta := s.Metadata()
	claimed := meta.RemoteStorage()
	if !meta.UsesRemoteStorage() && !claimed.GetIsClaiming() {
		return nil, nil
	}

	if err := s.CheckLocation(); err != nil {
		return nil, err
	}
	if c, err := s.advanceOwnership(claimed, nowMillis); c != nil || err != nil || claimed.GetHasConflict() {
		return c, err
	}

	for _, p := range meta.PurgedTopics() {
		if p.GetTimeMs() == 0 {
			dated := &metav1.PurgedTopic{TopicId: p.GetTopicId(), TimeMs: nowMillis}
			return &metav1.Command{Command: &metav1.Command_DatePurgedTopic{DatePurgedTopic: dated}}, nil
		}
		if nowMillis-p.GetTimeMs() >= s.SweepAfterMillis {
			return s.deleteTopicObjects(p.GetTopicId())
		}
	}
	return nil, nil
}

func (s *Storage) deleteTopicObjects(topicID uint64) (*metav1.Command, error) {
	if err := s.CheckDelete(); err != nil {
		return nil, err
	}

	isEmpty := true
	if err := s.Bucket.List(TopicPrefix(topicID), func(name string) error {
		isEmpty = false
		return s.deleteObject(name)
	}); err != nil {
		return nil, fmt.Errorf("delete the objects of the purged topic with ID %d: %w", topicID, err)
	}

	if !isEmpty {
		return nil, nil // a later listing confirms that this one was complete
	}
	return &metav1.Command{Command: &metav1.Command_ForgetPurgedTopic{ForgetPurgedTopic: topicID}}, nil
}

func (s *Storage) deleteObject(name string) error {
	if err := s.Bucket.Delete(name); err != nil {
		return fmt.Errorf("delete the object %s: %w", name, err)
	}
	s.Counters.DeletedObjects.Add(1)
	return nil
}

package clienttest

import (
	"cmp"
	"context"
	"slices"

	"google.golang.org/grpc/codes"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// purgeDeletedTopic permanently removes a deleted topic, and reports whether it existed.
func (c *Cluster) purgeDeletedTopic(id uint64) bool {
	before := len(c.deletedTopics)
	c.deletedTopics = slices.DeleteFunc(c.deletedTopics, func(t *topic) bool { return t.id == id })
	return len(c.deletedTopics) < before
}

func (s *adminService) UndeleteTopic(
	_ context.Context, req *multiraftv1.UndeleteTopicRequest,
) (*multiraftv1.UndeleteTopicResponse, error) {
	s.cluster.mu.Lock()
	defer s.cluster.mu.Unlock()

	i := slices.IndexFunc(s.cluster.deletedTopics, func(t *topic) bool { return t.id == req.GetTopicId() })
	if i < 0 {
		return nil, toStatusError(newAppendError(codes.NotFound, "UNKNOWN_TOPIC",
			"no deleted topic named "+req.GetName()+" can be undeleted", 0))
	}

	t := s.cluster.deletedTopics[i]
	name := cmp.Or(req.GetNewName(), t.name)
	if s.cluster.topics[name] != nil {
		return nil, toStatusError(newAppendError(codes.AlreadyExists, "TOPIC_EXISTS",
			"a topic named "+name+" already exists", 0))
	}

	s.cluster.purgeDeletedTopic(t.id)
	for _, p := range t.partitions {
		p.topicDeleted = false
	}

	t.name, s.cluster.topics[name] = name, t
	return &multiraftv1.UndeleteTopicResponse{TopicId: t.id, Name: name, Ready: true}, nil
}

func (s *adminService) ListDeletedTopics(
	context.Context, *multiraftv1.ListDeletedTopicsRequest,
) (*multiraftv1.ListDeletedTopicsResponse, error) {
	s.cluster.mu.Lock()
	defer s.cluster.mu.Unlock()

	resp := &multiraftv1.ListDeletedTopicsResponse{KeepMs: s.cluster.undeletePeriodMillis}
	for i, t := range slices.Backward(s.cluster.deletedTopics) {
		at := int64(i+1) * 1000
		resp.Topics = append(resp.Topics, &multiraftv1.DeletedTopicSummary{
			Name:        t.name,
			TopicId:     t.id,
			Partitions:  uint32(len(t.partitions)),
			Replicas:    uint32(s.cluster.nodes.replicationFactor(t)),
			DeletedMs:   at,
			EndsMs:      at + s.cluster.undeletePeriodMillis,
			RecordBytes: 5,
		})
	}

	slices.SortStableFunc(resp.Topics, func(a, b *multiraftv1.DeletedTopicSummary) int {
		return cmp.Compare(a.GetName(), b.GetName())
	})
	return resp, nil
}

func (s *adminService) KeepDeletedTopics(
	_ context.Context, req *multiraftv1.KeepDeletedTopicsRequest,
) (*multiraftv1.KeepDeletedTopicsResponse, error) {
	s.cluster.mu.Lock()
	defer s.cluster.mu.Unlock()
	s.cluster.undeletePeriodMillis = req.GetKeepMs()
	return &multiraftv1.KeepDeletedTopicsResponse{}, nil
}

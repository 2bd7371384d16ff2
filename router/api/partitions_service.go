package api

import (
	"context"

	"google.golang.org/grpc"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/reason"
)

// AddPartitions gives a topic more partitions, and waits until they have leaders.
func (s *topicService) AddPartitions(ctx context.Context, req *multiraftv1.AddPartitionsRequest) (*multiraftv1.AddPartitionsResponse, error) {
	if err := s.enter(); err != nil {
		return nil, err
	}
	defer s.exit()
	ctx, cancel := bounded(ctx)
	defer cancel()
	if known, _ := s.core.Table().Meta.KnownByAll(); !known.Has(raftcore.FeatureAddPartitions) { // the leader may be of a build that knows no such call
		return nil, s.notYet(partitionsAdded, raftcore.FeatureAddPartitions)
	}
	return atLeader(ctx, s.seam, raftcore.MetadataGroup, lostUnknown,
		func(ctx context.Context, h *dispatch.Hosted) (*multiraftv1.AddPartitionsResponse, error) {
			return s.addHere(ctx, h, req)
		},
		func(ctx context.Context, conn *grpc.ClientConn) (*multiraftv1.AddPartitionsResponse, error) {
			return multiraftv1.NewAdminServiceClient(conn).AddPartitions(ctx, req)
		})
}

func (s *topicService) addHere(ctx context.Context, h *dispatch.Hosted, req *multiraftv1.AddPartitionsRequest) (*multiraftv1.AddPartitionsResponse, error) {
	id, err := topicIDOf(s.core.Table(), req)
	if err != nil {
		return nil, err
	}
	if !s.core.Version().Has(raftcore.FeatureAddPartitions) {
		return nil, s.notYet(partitionsAdded, raftcore.FeatureAddPartitions)
	}
	o, err := s.command(ctx, h, &metav1.Command{Command: &metav1.Command_AddPartitions{AddPartitions: &metav1.AddPartitions{
		TopicId: id, Partitions: req.GetPartitions(), Away: s.away()}}})
	if err != nil {
		return nil, err
	}
	topic, ok := o.Value.(*metav1.Topic)
	if !ok {
		return nil, fail(reason.ReplicaFailed, "internal error: the metadata state machine returned %T for AddPartitions", o.Value)
	}
	return &multiraftv1.AddPartitionsResponse{TopicId: id, Partitions: uint32(len(topic.GetPartitions())), Ready: s.awaitLeaders(ctx, topic)}, nil
}

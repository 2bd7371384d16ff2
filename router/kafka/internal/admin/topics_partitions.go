package admin

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/kafka/internal/handler"
	"github.com/multiraftd/multiraftd/router/reason"
)

// CreatePartitions increases the partition count of topics.
func (h *TopicHandler) CreatePartitions(ctx context.Context, req *kmsg.CreatePartitionsRequest) kmsg.Response {
	wanted, repeated := deduplicate(req.Topics, func(t kmsg.CreatePartitionsRequestTopic) string { return t.Topic })
	topics := make([]*metav1.Topic, len(wanted))
	errs := make([]error, len(wanted))
	for i, want := range wanted {
		if repeated[want.Topic] {
			errs[i] = errDuplicateTopic
		} else if topics[i], errs[i] = h.authorizer.FindTopic(ctx, req, &want.Topic, [16]byte{}); errs[i] != nil {
			errs[i] = mapLookupError(errs[i])
		} else {
			errs[i] = h.validateNewPartitions(topics[i], want)
		}
	}

	throttle := newMutationThrottle(req)
	if !req.ValidateOnly {
		changeTopics(ctx, throttle, req.TimeoutMillis, errs, func(ctx context.Context, i int) error {
			nodes := assignmentsOfAddedPartitions(wanted[i])
			return mapAddPartitionsError(h.broker.AddAssignedPartitions(ctx, topics[i], uint32(wanted[i].Count), nodes))
		})
	}

	resp := kmsg.NewPtrCreatePartitionsResponse()
	resp.ThrottleMillis = throttle.millis()
	for i, want := range wanted {
		got := kmsg.NewCreatePartitionsResponseTopic()
		got.Topic = want.Topic
		got.ErrorCode, got.ErrorMessage = handler.CodeWithMessage(errs[i])
		resp.Topics = append(resp.Topics, got)
	}

	return resp
}

func (h *TopicHandler) validateNewPartitions(t *metav1.Topic, want kmsg.CreatePartitionsRequestTopic) error {
	if err := handler.CheckNotOffsetsTopic(t, "add partitions to"); err != nil {
		return err
	}

	switch have := len(t.GetPartitions()); {
	case int(want.Count) <= have:
		return handler.NewError(kerr.InvalidPartitions.Code,
			fmt.Sprintf("cannot set the partition count to %d: the topic already has %d partitions, "+
				"and the count can only be increased", want.Count, have))
	case want.Count > metadata.PartitionsMax, len(want.Assignment) > metadata.PartitionsMax:
		return errTooManyPartitions
	case len(want.Assignment) > 0:
		return h.validateAssignments(t, uint32(want.Count), assignmentsOfAddedPartitions(want))
	}
	return h.checkEnoughNodes(t.GetReplicas())
}

func mapAddPartitionsError(err error) error {
	if isAssignmentRejected(err) {
		return invalidAssignmentError(err)
	}

	switch reason.FromError(err) {
	// Another request added partitions first, or the cluster would have too many partitions.
	case reason.InvalidArgument:
		return handler.NewError(kerr.InvalidPartitions.Code, err.Error())
	case reason.NotEnoughNodes:
		return handler.NewError(kerr.InvalidReplicationFactor.Code, err.Error())
	}

	return mapAdminError(err)
}

package httpapi

import (
	"context"
	"net/http"
	"net/url"
	"strconv"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// resolveTopic returns the topic and partition that a request names. The partition is -1 if none is
// given. The topic lists all partitions only for a read of all partitions.
func (h *Handler) resolveTopic(
	r *http.Request, q url.Values,
) (t *multiraftv1.DescribeResponse, partition int, err error) {
	ctx, name, isRead := r.Context(), r.PathValue("topic"), r.Method != http.MethodPost
	text := q.Get("partition")
	switch {
	case text == "" && isRead:
		t, err = h.describe(ctx, name, true)
		return t, -1, err
	case text == "":
		t, err = h.describe(ctx, name, false, 0)
		return t, -1, err
	}

	number, err := strconv.ParseInt(text, 10, 32)
	isNumber := err == nil && number >= 0
	if isNumber {
		t, err = h.describe(ctx, name, isRead, uint32(number))
		if status.Code(err) != codes.NotFound {
			return t, int(number), err
		}
	}

	// Either the topic or the partition does not exist.
	t, topicErr := h.describe(ctx, name, false, 0)
	if topicErr != nil {
		return nil, 0, topicErr
	}
	if isNumber && number < int64(t.GetPartitionCount()) {
		return nil, 0, err // it has been created since
	}
	return nil, 0, status.Errorf(codes.InvalidArgument,
		"invalid parameter partition=%.100q: topic %s has partitions 0 to %d",
		text, t.GetName(), t.GetPartitionCount()-1)
}

// describe returns a topic with its partition count, and at least the given partitions.
func (h *Handler) describe(
	ctx context.Context, topic string, isLinearizable bool, partitions ...uint32,
) (*multiraftv1.DescribeResponse, error) {
	t, err := h.logClient.Describe(ctx, &multiraftv1.DescribeRequest{
		Topic:        &multiraftv1.DescribeRequest_Name{Name: topic},
		Linearizable: isLinearizable,
		Partitions:   partitions,
	})
	if err != nil || t.GetPartitionCount() > 0 {
		return t, err
	}

	// The metadata leader describes a topic that this node does not know yet, and may run release 0.6.0.
	if len(partitions) > 0 {
		return h.describe(ctx, topic, isLinearizable)
	}
	t.PartitionCount = uint32(len(t.GetPartitions()))
	return t, nil
}

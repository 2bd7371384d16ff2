package kafka

import (
	"context"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/router/api"
	"github.com/multiraftd/multiraftd/router/reason"
)

// createPartitions gives topics more partitions.
func (c *conn) createPartitions(ctx context.Context, req *kmsg.CreatePartitionsRequest) kmsg.Response {
	ctx, cancel := patience(ctx, req.TimeoutMillis)
	defer cancel()
	resp := kmsg.NewPtrCreatePartitionsResponse()
	for i, t := range req.Topics {
		got := kmsg.NewCreatePartitionsResponseTopic()
		got.Topic = t.Topic
		var err error
		if slices.ContainsFunc(req.Topics[:i], func(o kmsg.CreatePartitionsRequestTopic) bool { return o.Topic == t.Topic }) {
			err = &problem{kerr.InvalidRequest.Code, "the request lists the same topic more than once"}
		} else {
			err = c.extend(ctx, req, t)
		}
		got.ErrorCode, got.ErrorMessage = describeProblem(err)
		resp.Topics = append(resp.Topics, got)
	}
	return resp
}

func (c *conn) extend(ctx context.Context, req *kmsg.CreatePartitionsRequest, want kmsg.CreatePartitionsRequestTopic) error {
	t, err := c.lookUp(ctx, req, &want.Topic, [16]byte{})
	if err != nil {
		return err
	}
	switch have := len(t.GetPartitions()); {
	case int(want.Count) <= have:
		return &problem{kerr.InvalidPartitions.Code, fmt.Sprintf("cannot set the partition count to %d: the topic already has %d partitions, and the count can only be increased", want.Count, have)}
	case want.Count > metadata.PartitionsMax:
		return &problem{kerr.InvalidPartitions.Code, fmt.Sprintf("a topic can have at most %d partitions", metadata.PartitionsMax)}
	case len(want.Assignment) > 0:
		return &problem{kerr.InvalidReplicaAssignment.Code, "manual replica assignment is not supported: specify only the partition count"}
	case req.ValidateOnly:
		return nil
	}
	err = c.Seam.AddPartitions(ctx, t, uint32(want.Count))
	switch api.ReasonOf(err) {
	case reason.InvalidArgument: // somebody else has added some, or the cluster has too many
		return &problem{kerr.InvalidPartitions.Code, err.Error()}
	case reason.NotEnoughNodes:
		return &problem{kerr.InvalidReplicationFactor.Code, err.Error()}
	}
	return adminProblem(err)
}

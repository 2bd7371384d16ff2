package share

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// StartAcknowledge starts a ShareAcknowledge request without blocking. The returned function waits
// for the commit and builds the response.
func (h *Handler) StartAcknowledge(
	ctx context.Context, conn Conn, req *kmsg.ShareAcknowledgeRequest,
) func(context.Context) kmsg.Response {
	r := h.newSessionRequest(conn, req)
	key, err := r.identify(ctx, req.GroupID, req.MemberID)
	if err == nil {
		r.session, err = h.sessions.resume(key, req.ShareSessionEpoch)
	}
	if err != nil {
		resp := kmsg.NewPtrShareAcknowledgeResponse()
		resp.ErrorCode, resp.ErrorMessage = requestError(err)
		return func(context.Context) kmsg.Response { return resp }
	}

	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			result := r.result(partitionKey{t.TopicID, p.Partition})
			result.batches = append(result.batches, p.AcknowledgementBatches...)
		}
	}

	r.proposeAcknowledgements(ctx, req.ShareSessionEpoch, req.IsRenewAck)
	return r.buildAcknowledgeResponse
}

func (r *sessionRequest) buildAcknowledgeResponse(ctx context.Context) kmsg.Response {
	resp := kmsg.NewPtrShareAcknowledgeResponse()
	resp.AcquisitionLockTimeoutMillis = int32(r.groupConfig(r.session.group).LockMillis)

	for _, result := range r.awaitResults(ctx) {
		p := kmsg.ShareAcknowledgeResponseTopicPartition{Partition: result.number}
		p.ErrorCode, p.ErrorMessage = r.messages.WithMessage(result.acknowledgeErr)
		hint := r.hintLeader(result.partitionKey, p.ErrorCode)
		p.CurrentLeader = kmsg.ShareAcknowledgeResponseTopicPartitionCurrentLeader(hint)

		if len(resp.Topics) == 0 || resp.Topics[len(resp.Topics)-1].TopicID != result.topicUUID {
			resp.Topics = append(resp.Topics, kmsg.ShareAcknowledgeResponseTopic{TopicID: result.topicUUID})
		}
		topic := &resp.Topics[len(resp.Topics)-1]
		topic.Partitions = append(topic.Partitions, p)
	}

	for _, leader := range r.leaders {
		resp.NodeEndpoints = append(resp.NodeEndpoints, kmsg.ShareAcknowledgeResponseNodeEndpoint(leader))
	}
	return resp
}

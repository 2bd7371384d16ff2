package kafka

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/reason"
)

const initProducerTimeout = 5 * time.Second

// initProducerID gives out an id for an idempotent producer: always a new one, as Kafka does without a transaction's id.
func (h *recordHandler) initProducerID(ctx context.Context, req *kmsg.InitProducerIDRequest) kmsg.Response {
	resp := kmsg.NewPtrInitProducerIDResponse()
	resp.ProducerID, resp.ProducerEpoch = -1, -1
	if req.TransactionalID != nil { // there are no transactions: a code after which nobody tries again
		resp.ErrorCode = kerr.TransactionalIDAuthorizationFailed.Code
		return resp
	}
	if err := h.auth.mayWrite(ctx, req); err != nil {
		if resp.ErrorCode = kerr.CoordinatorLoadInProgress.Code; access.Final(err) {
			resp.ErrorCode = kerr.ClusterAuthorizationFailed.Code
		}
		return resp
	}
	ctx, cancel := context.WithTimeout(ctx, initProducerTimeout)
	defer cancel()
	id, err := h.broker.InitProducer(ctx)
	switch {
	case err == nil:
		resp.ProducerID, resp.ProducerEpoch = id, 0
	case reason.Of(err) == reason.Plain: // its time was up
		resp.ErrorCode = kerr.CoordinatorNotAvailable.Code
	default:
		resp.ErrorCode = kerr.CoordinatorLoadInProgress.Code // as Kafka's own, which clients try again after
	}
	return resp
}

package kafka

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/router/access"
)

const initProducerTimeout = 5 * time.Second

func (l *listener) initProducerID(ctx context.Context, c *conn, req *kmsg.InitProducerIDRequest) kmsg.Response {
	if req.TransactionalID != nil {
		return l.txn.InitProducerID(ctx, c, req)
	}
	return l.recordHandler.initProducerID(ctx, req)
}

// initProducerID allocates an ID for an idempotent producer. The ID is always new, as in Kafka when
// there is no transactional ID.
func (h *recordHandler) initProducerID(ctx context.Context, req *kmsg.InitProducerIDRequest) kmsg.Response {
	resp := kmsg.NewPtrInitProducerIDResponse()
	resp.ProducerID = -1
	resp.ProducerEpoch = -1
	resp.ErrorCode = h.checkInitProducerID(ctx, req)
	if resp.ErrorCode != 0 {
		return resp
	}

	ctx, cancel := context.WithTimeout(ctx, initProducerTimeout)
	defer cancel()

	id, err := h.broker.InitProducer(ctx)
	if err != nil {
		// Kafka also returns COORDINATOR_LOAD_IN_PROGRESS while it cannot allocate an ID, and
		// clients retry. After COORDINATOR_NOT_AVAILABLE, the Java client would instead look for a
		// transaction coordinator.
		resp.ErrorCode = kerr.CoordinatorLoadInProgress.Code
		return resp
	}

	resp.ProducerID = id
	resp.ProducerEpoch = 0
	return resp
}

// checkInitProducerID returns the error code for a request that is denied or invalid, or 0.
func (h *recordHandler) checkInitProducerID(ctx context.Context, req *kmsg.InitProducerIDRequest) int16 {
	switch err := h.authorizer.CheckCanWriteAnyTopic(ctx, req); {
	case access.IsDeniedByACL(err):
		return kerr.ClusterAuthorizationFailed.Code
	case err != nil:
		return kerr.CoordinatorLoadInProgress.Code
	case (req.ProducerID == -1) != (req.ProducerEpoch == -1):
		return kerr.InvalidRequest.Code
	}
	return 0
}

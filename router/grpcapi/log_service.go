package grpcapi

import (
	"context"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/router/broker"
	"github.com/multiraftd/multiraftd/router/broker/request"
)

// logService has the handwritten handlers of LogService. Its two streaming RPCs are in
// append_stream.go and read_stream.go.
type logService struct {
	*serviceDeps
	decodeLimiter decodeLimiter
}

// AppendOnce appends a single item in a unary call.
func (s *logService) AppendOnce(
	ctx context.Context, req *multiraftv1.AppendOnceRequest,
) (*multiraftv1.AppendOnceResponse, error) {
	if err := s.broker.CallTracker.BeginCall(); err != nil {
		return nil, toGRPCStatusError(err)
	}
	defer s.broker.CallTracker.EndCall()

	ctx, cancel := request.WithDefaultTimeout(ctx)
	defer cancel()

	ctx, span := s.traceAppendOnce(ctx, req.GetItem())
	resp, err := callBroker(ctx, req, s.broker.Appender.AppendOnce)
	if span != nil {
		span.Set(broker.ReceiptAttrs(resp.GetReceipt())...).Fail(err)
		span.End()
	}
	if err != nil {
		s.cfg.Counters.AppendsRefused[rpcErrorFromStatus(err).reason].Add(1)
	}
	return resp, err
}

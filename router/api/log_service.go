package api

import (
	"context"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/router/broker"
)

// logService implements multiraftv1.LogServiceServer. Its two streaming RPCs are in
// append_stream.go and read_stream.go.
type logService struct {
	*serviceDeps
	decodeLimiter decodeLimiter
}

func (s *logService) InitProducer(
	ctx context.Context, req *multiraftv1.InitProducerRequest,
) (*multiraftv1.InitProducerResponse, error) {
	return callBroker(ctx, req, s.broker.ProducerIDAllocator.InitProducer)
}

func (s *logService) Describe(
	ctx context.Context, req *multiraftv1.DescribeRequest,
) (*multiraftv1.DescribeResponse, error) {
	return callBroker(ctx, req, s.broker.TopicAdmin.Describe)
}

// AppendOnce appends a single item in a unary call.
func (s *logService) AppendOnce(
	ctx context.Context, req *multiraftv1.AppendOnceRequest,
) (*multiraftv1.AppendOnceResponse, error) {
	if err := s.broker.CallTracker.BeginCall(); err != nil {
		return nil, toGRPCStatusError(err)
	}
	defer s.broker.CallTracker.EndCall()

	ctx, cancel := broker.WithDefaultTimeout(ctx)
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

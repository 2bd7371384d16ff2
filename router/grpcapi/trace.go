package grpcapi

import (
	"context"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/multiraftd/multiraftd/actors"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/trace"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/broker"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/reason"
)

// Traces stores sampled traces.
type Traces interface {
	// Trace returns this node's finished spans of a trace, in the order in which they ended.
	Trace(id [16]byte) []*trace.Span
}

// TracingConfig configures tracing for the services. The zero value disables tracing.
type TracingConfig struct {
	Tracer actors.Tracer
	// Headers makes the services look for trace contexts in record headers, which requires a scan
	// of each batch.
	Headers bool
	// Traces supplies the spans for GetTrace. If it is nil, GetTrace returns none.
	Traces Traces
}

// traceAppend starts the span for an append item. It returns nil if the item is not sampled.
func (s *logService) traceAppend(it *multiraftv1.AppendItem, method string) *trace.Span {
	span := s.broker.Appender.StartSpan(it)
	if span == nil {
		return nil
	}
	return s.broker.Appender.SetSpanAttrs(span, it).Set(trace.Text(trace.AttrRPCSystem, "grpc"),
		trace.Text(trace.AttrRPCService, multiraftv1.LogService_ServiceDesc.ServiceName),
		trace.Text(trace.AttrRPCMethod, method))
}

// traceAppendOnce starts the span of an AppendOnce call. The parent trace context comes from the
// item, or else from the call's metadata.
func (s *logService) traceAppendOnce(ctx context.Context, it *multiraftv1.AppendItem) (context.Context, *trace.Span) {
	if s.cfg.Tracing.Tracer == nil || it == nil {
		return ctx, nil
	}

	if it.GetTraceparent() == "" {
		if md, ok := metadata.FromIncomingContext(ctx); ok {
			if v := md.Get(broker.TraceparentKey); len(v) > 0 {
				it.Traceparent = v[0]
			}
		}
	}

	span := s.traceAppend(it, "AppendOnce")
	if span == nil {
		return ctx, nil
	}

	// Make this span the parent of the spans on any node that the item is forwarded to.
	it.Traceparent = span.At().Traceparent()
	return request.WithSpan(ctx, span), span
}

// TraceCalls returns an interceptor that starts a span for each unary call whose trace context is
// sampled. It skips AppendOnce, which records its own spans.
func TraceCalls(tracer actors.Tracer) grpc.UnaryServerInterceptor {
	return func(ctx context.Context, req any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
		md, _ := metadata.FromIncomingContext(ctx)
		v := md.Get(broker.TraceparentKey)
		if len(v) > 0 && info.FullMethod != multiraftv1.LogService_AppendOnce_FullMethodName {
			if parent, d := trace.Parse(v[0]); d == trace.Sampled {
				return traceCall(ctx, tracer.Start(spanName(info.FullMethod), parent), req, info, handler)
			}
		}
		return handler(ctx, req)
	}
}

func traceCall(
	ctx context.Context, span *trace.Span, req any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler,
) (any, error) {
	setRPCSpanAttrs(span, info.FullMethod)
	resp, err := handler(request.WithSpan(ctx, span), req)
	endCallSpan(span, err)
	return resp, err
}

func setRPCSpanAttrs(span *trace.Span, fullMethod string) {
	service, method := splitMethod(fullMethod)
	span.As(trace.Server).Set(trace.Text(trace.AttrRPCSystem, "grpc"), trace.Text(trace.AttrRPCService, service),
		trace.Text(trace.AttrRPCMethod, method))
}

func endCallSpan(span *trace.Span, err error) {
	span.Fail(err)
	span.End()
}

// incomingTraceContext returns the trace context in a call's metadata, or the zero value if there
// is none or tracing is disabled.
func (s *serviceDeps) incomingTraceContext(ctx context.Context) trace.Context {
	if s.cfg.Tracing.Tracer == nil {
		return trace.Context{}
	}

	md, _ := metadata.FromIncomingContext(ctx)
	if v := md.Get(broker.TraceparentKey); len(v) > 0 {
		at, _ := trace.Parse(v[0])
		return at
	}
	return trace.Context{}
}

// startRaftRPCSpan starts the span of a Raft RPC, if its trace context is sampled.
func (s *serviceDeps) startRaftRPCSpan(ctx context.Context, fullMethod string) (trace.Context, *trace.Span) {
	parent := s.incomingTraceContext(ctx)
	if !parent.Valid() {
		return parent, nil
	}
	span := s.cfg.Tracing.Tracer.Start(spanName(fullMethod), parent)
	setRPCSpanAttrs(span, fullMethod)
	return span.At(), span
}

// spanName returns a gRPC method name without its leading slash, as OpenTelemetry requires.
func spanName(fullMethod string) string { return fullMethod[min(1, len(fullMethod)):] }

func splitMethod(fullMethod string) (service, method string) {
	name := spanName(fullMethod)
	for i := len(name) - 1; i >= 0; i-- {
		if name[i] == '/' {
			return name[:i], name[i+1:]
		}
	}
	return "", name
}

// GetTrace returns the spans of a trace that this node has stored.
func (s *Services) GetTrace(
	_ context.Context, req *multiraftv1.GetTraceRequest,
) (*multiraftv1.GetTraceResponse, error) {
	id, ok := trace.ParseID(req.GetTraceId())
	if !ok {
		return nil, rpcErrorFromBroker(reason.InvalidField("trace_id",
			"%q is not a valid trace ID, which must be 32 lowercase hexadecimal digits and not all zeros",
			req.GetTraceId()))
	}

	resp := &multiraftv1.GetTraceResponse{NodeId: uint64(s.cfg.Core.Node())}
	if s.cfg.Tracing.Traces == nil {
		return resp, nil
	}

	for _, span := range s.cfg.Tracing.Traces.Trace(id) {
		resp.Spans = append(resp.Spans, spanToProto(span))
	}
	return resp, nil
}

func spanToProto(s *trace.Span) *multiraftv1.TraceSpan {
	w := &multiraftv1.TraceSpan{
		SpanId:        s.Context.SpanID[:],
		Name:          s.Name,
		StartUnixNano: s.Began.UnixNano(),
		EndUnixNano:   s.Over.UnixNano(),
		Failure:       s.Failure,
	}

	if s.Parent != [8]byte{} {
		w.ParentSpanId = s.Parent[:]
	}

	for _, a := range s.Attrs {
		attr := &multiraftv1.TraceAttribute{Key: a.Key, Value: &multiraftv1.TraceAttribute_Number{Number: a.Number}}
		if a.IsText {
			attr.Value = &multiraftv1.TraceAttribute_Text{Text: a.Text}
		}
		w.Attributes = append(w.Attributes, attr)
	}

	for _, l := range s.Links {
		w.Links = append(w.Links, l.Traceparent())
	}
	return w
}

// appendTraceSpans holds two spans of a traced append: appendSpan covers the whole append, and
// replySpan covers sending its result. Both stay open until the result is sent to the client.
type appendTraceSpans struct{ appendSpan, replySpan *trace.Span }

func (t appendTraceSpans) end(err error) {
	t.replySpan.Fail(err)
	t.replySpan.End()
	t.appendSpan.End()
}

// traceResult records the outcome of a traced item, and starts the span that measures sending its
// result. The caller must hold the stream's mutex.
func (pi *pendingAppendItem) traceResult(receipt *multiraftv1.Receipt, err error) {
	if err == nil {
		pi.Span.Set(broker.ReceiptAttrs(receipt)...)
	}

	pi.stream.service.cfg.Logger.Debug("append completed",
		"topic", pi.queue.key.topicID, "partition", pi.queue.key.partition, "offset", receipt.GetFirstOffset(),
		"term", receipt.GetTerm(), "index", receipt.GetIndex(), "err", err, "trace_id", pi.Span.At().ID())
	pi.Span.Fail(err)
	pi.forwardSpan.Fail(err)
	pi.forwardSpan.End()
	pi.replySpan = pi.stream.service.cfg.Tracing.Tracer.Start(trace.SpanReply, pi.Span.At())
}

// traceForward starts the span for forwarding an append to node n. The spans that node n records
// for the append become its children.
func (pi *pendingAppendItem) traceForward(n raftcore.NodeID, it *multiraftv1.AppendItem) {
	pi.forwardSpan = pi.stream.service.cfg.Tracing.Tracer.Start(trace.SpanForward, pi.Span.At()).As(trace.Client).
		Set(trace.Number(trace.AttrTo, uint64(n)))
	it.Traceparent = pi.forwardSpan.At().Traceparent()
}

// Spans collects the spans of a trace from all live nodes. The caller must check permissions first.
func (s *Services) Spans(ctx context.Context, id string) (found []*multiraftv1.GetTraceResponse) {
	ctx, cancel := context.WithTimeout(access.ContextWithoutCaller(ctx), request.StatusTimeout)
	defer cancel()

	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, n := range s.cfg.Core.Table().Meta.Nodes() {
		node := raftcore.NodeID(n.GetNodeId())
		if node != s.cfg.Core.Node() && !s.cfg.Core.Liveness().Alive(node) {
			continue
		}

		wg.Go(func() {
			resp, err := s.getTraceFromNode(ctx, node, &multiraftv1.GetTraceRequest{TraceId: id})
			if err != nil {
				return // the spans from the other nodes are still useful
			}
			mu.Lock()
			defer mu.Unlock()
			found = append(found, resp)
		})
	}

	wg.Wait()
	return found
}

func (s *Services) getTraceFromNode(
	ctx context.Context, n raftcore.NodeID, req *multiraftv1.GetTraceRequest,
) (*multiraftv1.GetTraceResponse, error) {
	if n == s.cfg.Core.Node() {
		return s.GetTrace(ctx, req)
	}
	resp := new(multiraftv1.GetTraceResponse)
	return resp, s.forwarder.Call(ctx, n, requestOriginOf(ctx), reason.NoLeader, req, resp)
}

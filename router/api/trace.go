package api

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
	"github.com/multiraftd/multiraftd/router/reason"
)

// Traces remembers sampled traces.
type Traces interface {
	// Trace returns the spans of a trace that have ended here, in that order.
	Trace(id [16]byte) []*trace.Span
}

// TracingConfig says what the services trace with. The zero value traces nothing.
type TracingConfig struct {
	Tracer actors.Tracer
	// Headers makes the services look for contexts in the headers of records: it costs a search of each batch.
	Headers bool
	// Traces serves GetTrace; nil = nothing is remembered.
	Traces Traces
}

// traceAppend begins the span of one item that came by a call, if it is sampled.
func (s *logService) traceAppend(it *multiraftv1.AppendItem, method string) *trace.Span {
	span := s.broker.Appender.StartSpan(it)
	if span == nil {
		return nil
	}
	return s.broker.Appender.DescribeSpan(span, it).Set(trace.Text(trace.AttrRPCSystem, "grpc"), trace.Text(trace.AttrRPCService, multiraftv1.LogService_ServiceDesc.ServiceName),
		trace.Text(trace.AttrRPCMethod, method))
}

// traceOnce begins the span of a unary append, which its caller may have named in the item or in the call's metadata.
func (s *logService) traceOnce(ctx context.Context, it *multiraftv1.AppendItem) (context.Context, *trace.Span) {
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
	it.Traceparent = span.At().Traceparent() // should it be forwarded, the next node goes on from here
	return broker.WithSpan(ctx, span), span
}

// TraceCalls returns an interceptor that traces the unary calls whose caller samples them, but for AppendOnce, which
// does more.
func TraceCalls(tracer actors.Tracer) grpc.UnaryServerInterceptor {
	return func(ctx context.Context, req any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
		md, _ := metadata.FromIncomingContext(ctx)
		if v := md.Get(broker.TraceparentKey); len(v) > 0 && info.FullMethod != multiraftv1.LogService_AppendOnce_FullMethodName {
			if parent, d := trace.Parse(v[0]); d == trace.Sampled {
				return traceCall(ctx, tracer.Start(callName(info.FullMethod), parent), req, info, handler)
			}
		}
		return handler(ctx, req)
	}
}

func traceCall(ctx context.Context, span *trace.Span, req any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
	describeCall(span, info.FullMethod)
	resp, err := handler(broker.WithSpan(ctx, span), req)
	endCall(span, err)
	return resp, err
}

func describeCall(span *trace.Span, full string) {
	service, method := splitMethod(full)
	span.As(trace.Server).Set(trace.Text(trace.AttrRPCSystem, "grpc"), trace.Text(trace.AttrRPCService, service), trace.Text(trace.AttrRPCMethod, method))
}

func endCall(span *trace.Span, err error) {
	span.Fail(err)
	span.End()
}

// contextOf is what the caller of a call samples; zero = nothing.
func (s *shared) contextOf(ctx context.Context) trace.Context {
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

// tracePeer begins the span of a canonical RPC whose caller samples it.
func (s *shared) tracePeer(ctx context.Context, full string) (trace.Context, *trace.Span) {
	parent := s.contextOf(ctx)
	if !parent.Valid() {
		return parent, nil
	}
	span := s.cfg.Tracing.Tracer.Start(callName(full), parent)
	describeCall(span, full)
	return span.At(), span
}

// callName is a method's name as OpenTelemetry wants it for a span: without the leading slash.
func callName(full string) string { return full[min(1, len(full)):] }

func splitMethod(full string) (service, method string) {
	name := callName(full)
	for i := len(name) - 1; i >= 0; i-- {
		if name[i] == '/' {
			return name[:i], name[i+1:]
		}
	}
	return "", name
}

// GetTrace returns what this node remembers of a trace.
func (s *adminService) GetTrace(_ context.Context, req *multiraftv1.GetTraceRequest) (*multiraftv1.GetTraceResponse, error) {
	id, ok := trace.ParseID(req.GetTraceId())
	if !ok {
		return nil, fromCore(reason.InvalidField("trace_id", "%q is not a valid trace ID, which must be 32 lowercase hexadecimal digits and not all zeros", req.GetTraceId()))
	}
	resp := &multiraftv1.GetTraceResponse{NodeId: uint64(s.cfg.Core.Node())}
	if s.cfg.Tracing.Traces == nil {
		return resp, nil
	}
	for _, span := range s.cfg.Tracing.Traces.Trace(id) {
		resp.Spans = append(resp.Spans, toWire(span))
	}
	return resp, nil
}

func toWire(s *trace.Span) *multiraftv1.TraceSpan {
	w := &multiraftv1.TraceSpan{
		SpanId: s.Context.SpanID[:], Name: s.Name, StartUnixNano: s.Began.UnixNano(), EndUnixNano: s.Over.UnixNano(), Failure: s.Failure,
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

// tracedReply is an answer on its way to the client's stream, and the append that it ends.
type tracedReply struct{ append, reply *trace.Span }

func (t tracedReply) end(err error) {
	t.reply.Fail(err)
	t.reply.End()
	t.append.End()
}

// answer notes what became of a sampled slot, and begins the reply. st.mu is not held.
func (sl *slot) answer(receipt *multiraftv1.Receipt, err error) {
	if err == nil {
		sl.Span.Set(broker.ReceiptAttrs(receipt)...)
	}
	sl.st.s.cfg.Logger.Debug("append completed", "topic", sl.lane.key.topic, "partition", sl.lane.key.partition, "offset", receipt.GetFirstOffset(),
		"term", receipt.GetTerm(), "index", receipt.GetIndex(), "err", err, "trace_id", sl.Span.At().ID())
	sl.Span.Fail(err)
	sl.forwarding.Fail(err)
	sl.forwarding.End()
	sl.reply = sl.st.s.cfg.Tracing.Tracer.Start(trace.SpanReply, sl.Span.At())
}

// startForward begins the span of an item that goes to another node, which continues the trace.
func (sl *slot) startForward(n raftcore.NodeID, it *multiraftv1.AppendItem) {
	sl.forwarding = sl.st.s.cfg.Tracing.Tracer.Start(trace.SpanForward, sl.Span.At()).As(trace.Client).Set(trace.Number(trace.AttrTo, uint64(n)))
	it.Traceparent = sl.forwarding.At().Traceparent()
}

// Spans asks all nodes that are heard what they remember of a trace. It is for the node itself, as Survey is.
func (s *adminService) Spans(ctx context.Context, id string) (found []*multiraftv1.GetTraceResponse) {
	ctx, cancel := context.WithTimeout(access.AsNode(ctx), broker.StatusTimeout)
	defer cancel()
	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, n := range s.cfg.Core.Table().Meta.Nodes() {
		node := raftcore.NodeID(n.GetNodeId())
		if node != s.cfg.Core.Node() && !s.cfg.Core.Liveness().Alive(node) {
			continue
		}
		wg.Go(func() {
			resp, err := s.spansAt(ctx, node, &multiraftv1.GetTraceRequest{TraceId: id})
			if err != nil {
				return // the others' spans are worth seeing without it
			}
			mu.Lock()
			defer mu.Unlock()
			found = append(found, resp)
		})
	}
	wg.Wait()
	return found
}

func (s *adminService) spansAt(ctx context.Context, n raftcore.NodeID, req *multiraftv1.GetTraceRequest) (*multiraftv1.GetTraceResponse, error) {
	if n == s.cfg.Core.Node() {
		return s.GetTrace(ctx, req)
	}
	resp := new(multiraftv1.GetTraceResponse)
	return resp, s.remote.Call(ctx, n, originOf(ctx), reason.NoLeader, req, resp)
}

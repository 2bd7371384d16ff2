package request

import (
	"context"

	"github.com/multiraftd/multiraftd/proto/trace"
)

// spanContextKey is the context key for the span of a sampled call.
type spanContextKey struct{}

// SpanFromContext returns the span of the call that ctx belongs to, or nil if the call is not
// sampled.
func SpanFromContext(ctx context.Context) *trace.Span {
	span, _ := ctx.Value(spanContextKey{}).(*trace.Span)
	return span
}

// WithSpan returns a context that carries the span of a sampled call.
func WithSpan(ctx context.Context, span *trace.Span) context.Context {
	return context.WithValue(ctx, spanContextKey{}, span)
}

package tracing

import (
	"context"
	"fmt"
	"log/slog"
	"math"
	"sync/atomic"
	"time"

	"github.com/go-logr/logr"
	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/sdk/resource"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	oteltrace "go.opentelemetry.io/otel/trace"

	"github.com/multiraftd/multiraftd/proto/trace"
)

// exporter hands ended spans to OpenTelemetry's SDK, which batches, bounds and sends them, as the OTEL_* variables say.
type exporter struct {
	provider *sdktrace.TracerProvider
	tracer   oteltrace.Tracer
}

// scope names the instrumentation.
const scope = "github.com/multiraftd/multiraftd"

const (
	// exportInterval is how long a span waits for others: people look for a trace right after the append.
	exportInterval = 500 * time.Millisecond
	// queueSpansLimit is the longest queue that OTEL_BSP_MAX_QUEUE_SIZE may ask for: it is made at once.
	queueSpansLimit = 1 << 20
)

func newExporter(ctx context.Context, c Config) (*exporter, error) {
	e := new(environment)
	_ = e.ratio(c.Endpoint) // whoever called Ratio could not say what is wrong with the environment
	defer e.warn()
	to := c.Exporter
	if to == nil {
		at, ok := e.collector(c.Endpoint)
		if !ok {
			return nil, nil
		}
		var err error
		if to, err = e.exporter(ctx, at); err != nil {
			return nil, fmt.Errorf("cannot create the OTLP trace exporter: %w", err)
		}
	}
	res, err := resource.New(ctx, resource.WithTelemetrySDK(), resource.WithAttributes(identity(c)...), resource.WithFromEnv())
	if err != nil { // what could be read of it counts
		e.ignored = append(e.ignored, fmt.Errorf("OTEL_RESOURCE_ATTRIBUTES: %w", err))
	}
	p := sdktrace.NewTracerProvider(sdktrace.WithResource(res), sdktrace.WithSampler(sdktrace.AlwaysSample()),
		sdktrace.WithIDGenerator(ids{}), sdktrace.WithRawSpanLimits(e.limits()), sdktrace.WithBatcher(to, e.batches()...))
	return &exporter{p, p.Tracer(scope, oteltrace.WithInstrumentationVersion(c.Version))}, nil
}

// batches says how spans wait for each other.
func (e *environment) batches() []sdktrace.BatchSpanProcessorOption {
	queue := e.number(1, queueSpansLimit, sdktrace.DefaultMaxQueueSize, "OTEL_BSP_MAX_QUEUE_SIZE")
	return []sdktrace.BatchSpanProcessorOption{
		sdktrace.WithMaxQueueSize(queue),
		sdktrace.WithMaxExportBatchSize(e.number(1, queue, min(queue, sdktrace.DefaultMaxExportBatchSize), "OTEL_BSP_MAX_EXPORT_BATCH_SIZE")),
		sdktrace.WithBatchTimeout(max(time.Millisecond, e.millis(exportInterval, "OTEL_BSP_SCHEDULE_DELAY"))), // the SDK would not rest at 0
		sdktrace.WithExportTimeout(e.millis(sdktrace.DefaultExportTimeout*time.Millisecond, "OTEL_BSP_EXPORT_TIMEOUT")),
	}
}

// limits says how much a span may hold.
func (e *environment) limits() sdktrace.SpanLimits {
	count := func(otherwise int, names ...string) int { return e.number(0, math.MaxInt32, otherwise, names...) }
	return sdktrace.SpanLimits{
		AttributeValueLengthLimit:   count(sdktrace.DefaultAttributeValueLengthLimit, "OTEL_SPAN_ATTRIBUTE_VALUE_LENGTH_LIMIT", "OTEL_ATTRIBUTE_VALUE_LENGTH_LIMIT"),
		AttributeCountLimit:         count(sdktrace.DefaultAttributeCountLimit, "OTEL_SPAN_ATTRIBUTE_COUNT_LIMIT", "OTEL_ATTRIBUTE_COUNT_LIMIT"),
		EventCountLimit:             count(sdktrace.DefaultEventCountLimit, "OTEL_SPAN_EVENT_COUNT_LIMIT"),
		LinkCountLimit:              count(sdktrace.DefaultLinkCountLimit, "OTEL_SPAN_LINK_COUNT_LIMIT"),
		AttributePerEventCountLimit: count(sdktrace.DefaultAttributePerEventCountLimit, "OTEL_EVENT_ATTRIBUTE_COUNT_LIMIT"),
		AttributePerLinkCountLimit:  count(sdktrace.DefaultAttributePerLinkCountLimit, "OTEL_LINK_ATTRIBUTE_COUNT_LIMIT"),
	}
}

// warn tells OpenTelemetry's handler of errors, once each, what was ignored.
func (e *environment) warn() {
	said := map[string]bool{}
	for _, err := range e.ignored {
		if !said[err.Error()] {
			said[err.Error()] = true
			otel.Handle(err)
		}
	}
}

// LogErrors makes what goes wrong with exports, or with the OTEL_* variables, lines of a log: the first of its kind a warning,
// the same again only at debug level. It is for the whole process.
func LogErrors(l *slog.Logger) {
	otel.SetLogger(logr.FromSlogHandler(sdkLog{l.Handler()}))
	var last atomic.Pointer[string]
	otel.SetErrorHandler(otel.ErrorHandlerFunc(func(err error) {
		text, level := err.Error(), slog.LevelDebug
		if before := last.Swap(&text); before == nil || *before != text {
			level = slog.LevelWarn
		}
		l.Log(context.Background(), level, "OpenTelemetry tracing error", "err", err)
	}))
}

// sdkLog passes on what the SDK says of variables that it alone reads. Of URLs and times environment says what there is to
// say; and what can't be read of a header may be a secret.
type sdkLog struct{ slog.Handler }

// Handle is part of slog.Handler.
func (h sdkLog) Handle(ctx context.Context, r slog.Record) error {
	if r.Message == "parse url" || r.Message == "parse duration" {
		return nil
	}
	said := slog.NewRecord(r.Time, r.Level, r.Message, r.PC)
	r.Attrs(func(a slog.Attr) bool {
		if a.Key != "input" && a.Key != "value" {
			said.AddAttrs(a)
		}
		return true
	})
	return h.Handler.Handle(ctx, said)
}

// WithAttrs is part of slog.Handler.
func (h sdkLog) WithAttrs(all []slog.Attr) slog.Handler { return sdkLog{h.Handler.WithAttrs(all)} }

// WithGroup is part of slog.Handler.
func (h sdkLog) WithGroup(name string) slog.Handler { return sdkLog{h.Handler.WithGroup(name)} }

// identity says which process it is. What OTEL_SERVICE_NAME and OTEL_RESOURCE_ATTRIBUTES say goes before it.
func identity(c Config) []attribute.KeyValue {
	all := []attribute.KeyValue{
		attribute.String("service.name", c.Service), attribute.String("service.instance.id", c.Instance), attribute.String("service.version", c.Version),
	}
	if c.Node != 0 {
		all = append(all, attribute.Int64(trace.AttrNode, int64(c.Node)))
	}
	return all
}

// ids makes the SDK take the ids that a span has.
type ids struct{}

type idKey struct{}

// NewIDs is part of sdktrace.IDGenerator.
func (ids) NewIDs(ctx context.Context) (oteltrace.TraceID, oteltrace.SpanID) {
	c := ctx.Value(idKey{}).(trace.Context)
	return c.TraceID, c.SpanID
}

// NewSpanID is part of sdktrace.IDGenerator.
func (ids) NewSpanID(ctx context.Context, _ oteltrace.TraceID) oteltrace.SpanID {
	return ctx.Value(idKey{}).(trace.Context).SpanID
}

// add gives a span that has ended to the SDK, which queues it or, when its queue is full, drops it.
func (e *exporter) add(s *trace.Span) {
	ctx := context.WithValue(context.Background(), idKey{}, s.Context)
	if s.Parent != [8]byte{} {
		ctx = oteltrace.ContextWithRemoteSpanContext(ctx, spanContext(s.Above()))
	}
	links := make([]oteltrace.Link, len(s.Links))
	for i, l := range s.Links {
		links[i].SpanContext = spanContext(l)
	}
	_, span := e.tracer.Start(ctx, s.Name, oteltrace.WithTimestamp(s.Began), oteltrace.WithSpanKind(kind(s.Kind)),
		oteltrace.WithLinks(links...), oteltrace.WithAttributes(attributes(s.Attrs)...))
	if s.Failure != "" {
		span.SetStatus(codes.Error, s.Failure)
	}
	span.End(oteltrace.WithTimestamp(s.Over))
}

func spanContext(c trace.Context) oteltrace.SpanContext {
	return oteltrace.NewSpanContext(oteltrace.SpanContextConfig{TraceID: c.TraceID, SpanID: c.SpanID, TraceFlags: oteltrace.FlagsSampled, Remote: true})
}

func kind(k trace.Kind) oteltrace.SpanKind { return oteltrace.SpanKindInternal + oteltrace.SpanKind(k) }

func attributes(list []trace.Attr) []attribute.KeyValue {
	all := make([]attribute.KeyValue, len(list))
	for i, a := range list {
		if a.IsText {
			all[i] = attribute.String(a.Key, a.Text)
		} else {
			all[i] = attribute.Int64(a.Key, a.Number)
		}
	}
	return all
}

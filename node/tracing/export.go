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

// exporter passes ended spans to the OpenTelemetry SDK, which batches, limits and sends them
// according to the OTEL_* variables.
type exporter struct {
	provider *sdktrace.TracerProvider
	tracer   oteltrace.Tracer
}

// instrumentationScope is the OpenTelemetry scope name of all spans.
const instrumentationScope = "github.com/multiraftd/multiraftd"

const (
	// exportInterval is how long spans are batched before export, by default. It is short, because
	// users look up a trace right after they append the traced records.
	exportInterval = 500 * time.Millisecond
	// exportQueueSpansMax caps OTEL_BSP_MAX_QUEUE_SIZE, because the SDK allocates the whole queue
	// up front.
	exportQueueSpansMax = 1 << 20
)

func newExporter(ctx context.Context, c Config) (*exporter, error) {
	e := new(otelEnvReader)
	// Read the OTEL_TRACES_SAMPLER variables here only to warn about invalid values. The exported
	// function Ratio is what uses their values, but it has no way to report warnings.
	_ = e.samplingRatio(c.Endpoint)
	defer e.reportInvalidVars()

	to := c.Exporter
	if to == nil {
		at, ok := e.resolveCollectorConfig(c.Endpoint)
		if !ok {
			return nil, nil
		}

		var err error
		to, err = e.newOTLPExporter(ctx, at)
		if err != nil {
			return nil, fmt.Errorf("cannot create the OTLP trace exporter: %w", err)
		}
	}

	res, err := resource.New(ctx, resource.WithTelemetrySDK(), resource.WithAttributes(resourceAttributes(c)...),
		resource.WithFromEnv())
	if err != nil { // res still holds the attributes that could be parsed
		e.invalidVars = append(e.invalidVars, fmt.Errorf("OTEL_RESOURCE_ATTRIBUTES: %w", err))
	}

	p := sdktrace.NewTracerProvider(sdktrace.WithResource(res), sdktrace.WithSampler(sdktrace.AlwaysSample()),
		sdktrace.WithIDGenerator(presetIDGenerator{}), sdktrace.WithRawSpanLimits(e.spanLimits()),
		sdktrace.WithBatcher(to, e.batchProcessorOptions()...))
	return &exporter{p, p.Tracer(instrumentationScope, oteltrace.WithInstrumentationVersion(c.Version))}, nil
}

// batchProcessorOptions returns the batch processor's options from the OTEL_BSP_* variables.
func (e *otelEnvReader) batchProcessorOptions() []sdktrace.BatchSpanProcessorOption {
	queue := e.readInt(1, exportQueueSpansMax, sdktrace.DefaultMaxQueueSize, "OTEL_BSP_MAX_QUEUE_SIZE")
	return []sdktrace.BatchSpanProcessorOption{
		sdktrace.WithMaxQueueSize(queue),
		sdktrace.WithMaxExportBatchSize(e.readInt(1, queue, min(queue, sdktrace.DefaultMaxExportBatchSize),
			"OTEL_BSP_MAX_EXPORT_BATCH_SIZE")),
		// A delay of 0 would make the SDK spin.
		sdktrace.WithBatchTimeout(max(time.Millisecond, e.readMillis(exportInterval, "OTEL_BSP_SCHEDULE_DELAY"))),
		sdktrace.WithExportTimeout(e.readMillis(sdktrace.DefaultExportTimeout*time.Millisecond,
			"OTEL_BSP_EXPORT_TIMEOUT")),
	}
}

// spanLimits returns the limits on a span's attributes, events and links.
func (e *otelEnvReader) spanLimits() sdktrace.SpanLimits {
	count := func(fallback int, names ...string) int { return e.readInt(0, math.MaxInt32, fallback, names...) }
	return sdktrace.SpanLimits{
		AttributeValueLengthLimit: count(sdktrace.DefaultAttributeValueLengthLimit,
			"OTEL_SPAN_ATTRIBUTE_VALUE_LENGTH_LIMIT", "OTEL_ATTRIBUTE_VALUE_LENGTH_LIMIT"),
		AttributeCountLimit: count(sdktrace.DefaultAttributeCountLimit, "OTEL_SPAN_ATTRIBUTE_COUNT_LIMIT",
			"OTEL_ATTRIBUTE_COUNT_LIMIT"),
		EventCountLimit: count(sdktrace.DefaultEventCountLimit, "OTEL_SPAN_EVENT_COUNT_LIMIT"),
		LinkCountLimit:  count(sdktrace.DefaultLinkCountLimit, "OTEL_SPAN_LINK_COUNT_LIMIT"),
		AttributePerEventCountLimit: count(sdktrace.DefaultAttributePerEventCountLimit,
			"OTEL_EVENT_ATTRIBUTE_COUNT_LIMIT"),
		AttributePerLinkCountLimit: count(sdktrace.DefaultAttributePerLinkCountLimit,
			"OTEL_LINK_ATTRIBUTE_COUNT_LIMIT"),
	}
}

// reportInvalidVars passes each distinct invalid environment variable to OpenTelemetry's error
// handler.
func (e *otelEnvReader) reportInvalidVars() {
	said := map[string]bool{}
	for _, err := range e.invalidVars {
		if !said[err.Error()] {
			said[err.Error()] = true
			otel.Handle(err)
		}
	}
}

// LogErrors makes OpenTelemetry log export errors and problems with OTEL_* variables to l. An error
// is logged as a warning, or at debug level if it repeats the previous error. The setting applies
// to the whole process.
func LogErrors(l *slog.Logger) {
	otel.SetLogger(logr.FromSlogHandler(sdkLogFilter{l.Handler()}))
	var last atomic.Pointer[string]
	otel.SetErrorHandler(otel.ErrorHandlerFunc(func(err error) {
		text := err.Error()
		level := slog.LevelDebug
		if before := last.Swap(&text); before == nil || *before != text {
			level = slog.LevelWarn
		}
		l.Log(context.Background(), level, "OpenTelemetry tracing error", "err", err)
	}))
}

// sdkLogFilter is the log handler for the OpenTelemetry SDK's own messages. It drops messages about
// invalid URLs and durations, because this package already reports those. It also removes
// configuration values from the other messages, because a value may be an OTLP header that contains
// a secret.
type sdkLogFilter struct{ slog.Handler }

// Handle implements slog.Handler.
func (h sdkLogFilter) Handle(ctx context.Context, r slog.Record) error {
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

// WithAttrs implements slog.Handler.
func (h sdkLogFilter) WithAttrs(all []slog.Attr) slog.Handler {
	return sdkLogFilter{h.Handler.WithAttrs(all)}
}

// WithGroup implements slog.Handler.
func (h sdkLogFilter) WithGroup(name string) slog.Handler {
	return sdkLogFilter{h.Handler.WithGroup(name)}
}

// resourceAttributes returns the attributes that identify the process. OTEL_SERVICE_NAME and
// OTEL_RESOURCE_ATTRIBUTES override them.
func resourceAttributes(c Config) []attribute.KeyValue {
	all := []attribute.KeyValue{
		attribute.String("service.name", c.Service),
		attribute.String("service.instance.id", c.Instance),
		attribute.String("service.version", c.Version),
	}

	if c.Node != 0 {
		all = append(all, attribute.Int64(trace.AttrNode, int64(c.Node)))
	}
	return all
}

// presetIDGenerator makes the SDK keep the trace and span IDs that this package has already
// assigned. The IDs are passed in the context.
type presetIDGenerator struct{}

type spanIDsContextKey struct{}

// NewIDs implements sdktrace.IDGenerator.
func (presetIDGenerator) NewIDs(ctx context.Context) (oteltrace.TraceID, oteltrace.SpanID) {
	c := ctx.Value(spanIDsContextKey{}).(trace.Context)
	return c.TraceID, c.SpanID
}

// NewSpanID implements sdktrace.IDGenerator.
func (presetIDGenerator) NewSpanID(ctx context.Context, _ oteltrace.TraceID) oteltrace.SpanID {
	return ctx.Value(spanIDsContextKey{}).(trace.Context).SpanID
}

// exportSpan passes an ended span to the SDK, which drops it if its queue is full.
func (e *exporter) exportSpan(s *trace.Span) {
	ctx := context.WithValue(context.Background(), spanIDsContextKey{}, s.Context)
	if s.Parent != [8]byte{} {
		ctx = oteltrace.ContextWithRemoteSpanContext(ctx, toOTelSpanContext(s.Above()))
	}

	links := make([]oteltrace.Link, len(s.Links))
	for i, l := range s.Links {
		links[i].SpanContext = toOTelSpanContext(l)
	}

	_, span := e.tracer.Start(ctx, s.Name, oteltrace.WithTimestamp(s.Began),
		oteltrace.WithSpanKind(toOTelSpanKind(s.Kind)),
		oteltrace.WithLinks(links...), oteltrace.WithAttributes(toOTelAttributes(s.Attrs)...))
	if s.Failure != "" {
		span.SetStatus(codes.Error, s.Failure)
	}
	span.End(oteltrace.WithTimestamp(s.Over))
}

func toOTelSpanContext(c trace.Context) oteltrace.SpanContext {
	return oteltrace.NewSpanContext(oteltrace.SpanContextConfig{
		TraceID:    c.TraceID,
		SpanID:     c.SpanID,
		TraceFlags: oteltrace.FlagsSampled,
		Remote:     true,
	})
}

func toOTelSpanKind(k trace.Kind) oteltrace.SpanKind {
	return oteltrace.SpanKindInternal + oteltrace.SpanKind(k)
}

func toOTelAttributes(list []trace.Attr) []attribute.KeyValue {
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

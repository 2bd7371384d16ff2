package tracing

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"testing"
	"time"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	oteltrace "go.opentelemetry.io/otel/trace"

	"github.com/multiraftd/multiraftd/proto/trace"
)

func newTracer(t *testing.T, c Config) *Tracer {
	t.Helper()
	tr, err := New(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() {
		if err := tr.Close(context.Background()); err != nil {
			t.Error(err)
		}
	})
	return tr
}

var testParentSpanContext = trace.Context{TraceID: [16]byte{1}, SpanID: [8]byte{2}}

func TestRatioSamplesOnlyAppendsWithoutParent(t *testing.T) {
	const tries = 20_000
	for ratio, bounds := range map[float64][2]int{
		0:    {0, 0},
		0.01: {100, 320},
		0.5:  {9_500, 10_500},
		1:    {tries, tries},
	} {
		tr := newTracer(t, Config{Ratio: ratio})
		n := 0
		for range tries {
			if tr.Start(trace.SpanAppend, trace.Context{}) != nil {
				n++
			}
		}

		if n < bounds[0] || n > bounds[1] {
			t.Errorf("ratio %v sampled %d of %d appends, want %d to %d", ratio, n, tries, bounds[0], bounds[1])
		}
		if tr.Start(trace.SpanAppend, testParentSpanContext) == nil ||
			tr.Start(trace.SpanElection, trace.Context{}) == nil {
			t.Errorf("ratio %v: an election or an append with a parent span was not sampled, want both sampled", ratio)
		}
		if tr.Samples() != (ratio > 0) {
			t.Errorf("ratio %v: Samples() = %v, want %v", ratio, tr.Samples(), ratio > 0)
		}
	}

	for _, ratio := range []float64{-0.1, 1.1} {
		if _, err := New(t.Context(), Config{Ratio: ratio}); err == nil {
			t.Errorf("New(ratio %v) succeeded, want an error", ratio)
		}
	}
}

func TestUnsampledAppendDoesNotAllocate(t *testing.T) {
	for _, ratio := range []float64{0, 1e-18} {
		tr := newTracer(t, Config{Ratio: ratio})
		if per := testing.AllocsPerRun(1000, func() { tr.Start(trace.SpanAppend, trace.Context{}).End() }); per != 0 {
			t.Errorf("ratio %v: an unsampled append made %v allocations, want 0", ratio, per)
		}
	}
}

func TestRareOperationsAreRateLimited(t *testing.T) {
	tr := newTracer(t, Config{})
	n := 0
	for range 100 {
		if tr.sampleRareOperation(7) {
			n++
		}
	}

	if n != rareOpsTracedPerSecondMax || !tr.sampleRareOperation(8) {
		t.Errorf("sampled %d rare operations in one second, want %d and sampling to resume in the next second",
			n, rareOpsTracedPerSecondMax)
	}
}

func TestRingEvictsOldestWholeTrace(t *testing.T) {
	tr := newTracer(t, Config{RingSpansMax: 10})
	var ids []trace.Context
	for range 6 {
		root := tr.Start(trace.SpanElection, trace.Context{})
		ids = append(ids, root.At())
		tr.Start(trace.SpanVote, root.At()).End()
		tr.Start(trace.SpanVote, root.At()).End()
		root.End()
	}

	for i, at := range ids {
		spans := tr.Trace(at.TraceID)
		if want := map[bool]int{true: 3}[i >= 3]; len(spans) != want {
			t.Errorf("trace %d of 6 has %d spans, want %d", i+1, len(spans), want)
		}
	}

	if tr.recentTraces.spanCount != 9 || len(tr.recentTraces.traces) != 3 {
		t.Errorf("ring holds %d spans in %d traces, want 9 in 3",
			tr.recentTraces.spanCount, len(tr.recentTraces.traces))
	}

	// The ring must stay within its capacity even if a single trace exceeds it.
	for range 2 * traceSpansMax {
		tr.Start(trace.SpanVote, testParentSpanContext).End()
	}

	if tr.recentTraces.spanCount > 10 {
		t.Errorf("ring holds %d spans after an oversized trace, want at most 10", tr.recentTraces.spanCount)
	}
}

func TestExportPreservesSpanFields(t *testing.T) {
	to := tracetest.NewInMemoryExporter()
	tr := newTracer(t, Config{Service: "multiraftd", Node: 3, Exporter: to})
	s := tr.Start(trace.SpanAppend, testParentSpanContext).As(trace.Server).
		Set(trace.Text("t", "x"), trace.Number("n", 7))
	s.Link(trace.Context{TraceID: [16]byte{8}, SpanID: [8]byte{9}})
	s.Fail(fmt.Errorf("broken"))
	s.End()
	if err := tr.exporter.provider.ForceFlush(t.Context()); err != nil {
		t.Fatal(err)
	}

	got := to.GetSpans()[0]
	node, _ := got.Resource.Set().Value(trace.AttrNode)
	switch {
	case got.SpanContext.SpanID() != oteltrace.SpanID(s.Context.SpanID),
		got.SpanContext.TraceID() != oteltrace.TraceID(testParentSpanContext.TraceID),
		got.Parent.SpanID() != oteltrace.SpanID(testParentSpanContext.SpanID):
		t.Errorf("exported span context = %v with parent %v, want %v with parent %v",
			got.SpanContext, got.Parent, s.Context, testParentSpanContext)
	case got.Name != trace.SpanAppend || got.SpanKind != oteltrace.SpanKindServer || !got.StartTime.Equal(s.Began) ||
		!got.EndTime.Equal(s.Over):
		t.Errorf("exported span = %+v, want server span %q from %v to %v", got, trace.SpanAppend, s.Began, s.Over)
	case len(got.Attributes) != 2 || len(got.Links) != 1 || got.Status.Description != "broken" || node.AsInt64() != 3:
		t.Errorf(`exported span = %+v, want 2 attributes, 1 link, status "broken" and node 3`, got)
	}
}

func TestSamplingRatioSourcePrecedence(t *testing.T) {
	for _, c := range []struct {
		setting, endpoint string
		env               map[string]string
		want              float64
		bad               bool
	}{
		{want: 0},
		{endpoint: "http://h:1", want: RatioDefault},
		{env: map[string]string{"OTEL_EXPORTER_OTLP_ENDPOINT": "http://h:1"}, want: RatioDefault},
		{
			env:  map[string]string{"OTEL_EXPORTER_OTLP_TRACES_ENDPOINT": "http://h:1", "OTEL_TRACES_EXPORTER": "none"},
			want: 0,
		},
		{endpoint: "http://h:1", env: map[string]string{"OTEL_SDK_DISABLED": "true"}, want: 0},
		{setting: "0.25", env: map[string]string{"OTEL_TRACES_SAMPLER": "always_on"}, want: 0.25},
		{env: map[string]string{"OTEL_TRACES_SAMPLER": "parentbased_always_on"}, want: 1},
		{endpoint: "http://h:1", env: map[string]string{"OTEL_TRACES_SAMPLER": "always_off"}, want: 0},
		{env: map[string]string{"OTEL_TRACES_SAMPLER": "traceidratio", "OTEL_TRACES_SAMPLER_ARG": "0.5"}, want: 0.5},
		{env: map[string]string{"OTEL_TRACES_SAMPLER": "traceidratio"}, want: 1},
		{env: map[string]string{"OTEL_TRACES_SAMPLER": "traceidratio", "OTEL_TRACES_SAMPLER_ARG": "10%"}, want: 1},
		{env: map[string]string{"OTEL_TRACES_SAMPLER": "jaeger_remote"}, want: 0},
		{endpoint: "http://h:1", env: map[string]string{"OTEL_TRACES_SAMPLER": "jaeger_remote"}, want: RatioDefault},
		{endpoint: "http://h:1", env: map[string]string{"OTEL_SDK_DISABLED": "1"}, want: RatioDefault},
		{setting: "1.5", bad: true}, {setting: "NaN", bad: true},
	} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			for _, name := range []string{
				"OTEL_EXPORTER_OTLP_ENDPOINT", "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "OTEL_TRACES_EXPORTER",
				"OTEL_SDK_DISABLED", "OTEL_TRACES_SAMPLER", "OTEL_TRACES_SAMPLER_ARG",
			} {
				t.Setenv(name, c.env[name])
			}

			got, err := Ratio(c.setting, c.endpoint)
			if (err != nil) != c.bad || got != c.want {
				t.Errorf("Ratio(%q, %q) = %v, %v, want %v (error: %t)", c.setting, c.endpoint, got, err, c.want, c.bad)
			}
		})
	}
}

func TestCheckEndpointRequiresHostAndPort(t *testing.T) {
	for e, ok := range map[string]bool{
		"":               true,
		"http://h:4317":  true,
		"https://h:4317": true,
		"h:4317":         true,
		"[::1]:4317":     true,
		"h":              false,
		"http://h":       false,
		"ftp://h:1":      false,
		"http://:1":      false,
		"http://h:port":  false,
	} {
		if err := CheckEndpoint(e); (err == nil) != ok {
			t.Errorf("CheckEndpoint(%q) = %v, want valid = %t", e, err, ok)
		}
	}

	if _, err := New(t.Context(), Config{Endpoint: "nowhere"}); err == nil {
		t.Error("New(endpoint without a port) succeeded, want an error")
	}
}

func TestHungCollectorDoesNotBlockTracer(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0") // accepts connections but never responds
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()

	tr, err := New(t.Context(), Config{Ratio: 1, Endpoint: l.Addr().String()})
	if err != nil {
		t.Fatal(err)
	}

	begun := time.Now()
	for range 10_000 { // far more spans than the exporter's queue can hold
		tr.Start(trace.SpanAppend, trace.Context{}).End()
	}

	if took := time.Since(begun); took > 5*time.Second {
		t.Errorf("10000 spans took %v with a hung collector, want at most 5s", took)
	}

	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()

	if err := tr.Close(ctx); err == nil {
		t.Error("Close() succeeded with a hung collector, want an error")
	}
}

func TestLogErrorsWarnsOncePerError(t *testing.T) {
	var out bytes.Buffer
	LogErrors(slog.New(slog.NewTextHandler(&out, nil)))
	for _, text := range []string{"refused", "refused", "late"} {
		otel.Handle(errors.New(text))
	}
	if got := strings.Count(out.String(), "level=WARN"); got != 2 || strings.Count(out.String(), "refused") != 1 {
		t.Errorf("LogErrors logged %q, want one warning for each of 2 distinct errors", &out)
	}
}

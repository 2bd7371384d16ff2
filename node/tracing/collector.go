package tracing

import (
	"context"
	"errors"
	"net/url"
	"strings"
	"time"

	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracegrpc"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
)

const (
	exportTimeout = 10 * time.Second // of one export, unless OTEL_EXPORTER_OTLP_TIMEOUT says otherwise
	httpPort      = "4318"           // of OTLP over HTTP
	tracesPath    = "/v1/traces"     // below what is the endpoint of all signals
)

// collector is where spans go.
type collector struct {
	endpoint string // a URL, or what gRPC can dial
	insecure bool   // plaintext, of an endpoint that is no URL
	whole    bool   // the URL has the path of traces
}

// collector returns where spans are exported to: where the setting says, or the environment. ok is false when they are not.
func (e *environment) collector(setting string) (c collector, ok bool) {
	if e.truth("OTEL_SDK_DISABLED") {
		return c, false
	}
	if setting != "" {
		return collector{endpoint: setting, insecure: true, whole: strings.HasSuffix(setting, tracesPath)}, true
	}
	if e.choice([]string{"otlp", "none"}, "OTEL_TRACES_EXPORTER") == "none" {
		return c, false
	}
	names := otlp("ENDPOINT")
	for i, name := range names {
		if endpoint, ok := read(e, parseEndpoint, name); ok {
			return collector{endpoint, e.truth(otlp("INSECURE")...), i == 0}, true
		}
	}
	return c, false
}

// exports says whether there is a collector.
func (e *environment) exports(setting string) bool {
	_, ok := e.collector(setting)
	return ok
}

// parseEndpoint takes a URL with a host, or what gRPC can dial beyond that: host:port, unix:path, dns:///host:port.
func parseEndpoint(s string) (string, error) {
	if !isURL(s) {
		return s, nil
	}
	if u, err := url.Parse(s); err != nil || u.Hostname() == "" {
		return "", errors.New("the OTLP endpoint must be a URL such as http://host:4317")
	}
	return s, nil
}

func isURL(s string) bool {
	scheme, _, ok := strings.Cut(s, "://")
	return ok && (strings.EqualFold(scheme, "http") || strings.EqualFold(scheme, "https"))
}

// exporter makes the exporter to a collector. The SDK has read the environment by itself: what was read here comes after it.
func (e *environment) exporter(ctx context.Context, c collector) (sdktrace.SpanExporter, error) {
	timeout := e.millis(exportTimeout, otlp("TIMEOUT")...)
	gzip := e.choice([]string{"none", "gzip"}, otlp("COMPRESSION")...) == "gzip"
	if e.speaksHTTP(c) {
		squeeze := otlptracehttp.NoCompression
		if gzip {
			squeeze = otlptracehttp.GzipCompression
		}
		return otlptracehttp.New(ctx, otlptracehttp.WithEndpointURL(c.url()), otlptracehttp.WithTimeout(timeout), otlptracehttp.WithCompression(squeeze))
	}
	opts := []otlptracegrpc.Option{otlptracegrpc.WithTimeout(timeout)}
	if gzip {
		opts = append(opts, otlptracegrpc.WithCompressor("gzip"))
	}
	switch {
	case isURL(c.endpoint):
		opts = append(opts, otlptracegrpc.WithEndpointURL(c.endpoint))
	case c.insecure || strings.HasPrefix(c.endpoint, "unix:"):
		opts = append(opts, otlptracegrpc.WithEndpoint(c.endpoint), otlptracegrpc.WithInsecure())
	default:
		opts = append(opts, otlptracegrpc.WithEndpoint(c.endpoint))
	}
	return otlptracegrpc.New(ctx, opts...)
}

// speaksHTTP says which protocol a collector is spoken to by: that of the environment, else gRPC, but for the port that is
// for HTTP.
func (e *environment) speaksHTTP(c collector) bool {
	switch e.choice([]string{"grpc", "http/protobuf"}, otlp("PROTOCOL")...) {
	case "grpc":
		return false
	case "http/protobuf":
		return true
	}
	u, err := url.Parse(c.url())
	return err == nil && u.Port() == httpPort
}

// url is the endpoint for HTTP.
func (c collector) url() string {
	whole := c.endpoint
	if !isURL(whole) {
		whole = "http://" + whole
	}
	if c.whole {
		return whole
	}
	return strings.TrimSuffix(whole, "/") + tracesPath
}

// CheckEndpoint says what is wrong with an endpoint; empty is none, and right.
func CheckEndpoint(endpoint string) error {
	if endpoint == "" {
		return nil
	}
	if !strings.Contains(endpoint, "://") {
		endpoint = "http://" + endpoint
	}
	u, err := url.Parse(endpoint)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == "" || u.Port() == "" {
		return errors.New("the endpoint must have the form http://host:port, https://host:port or host:port")
	}
	return nil
}

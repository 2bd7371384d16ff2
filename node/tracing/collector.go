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
	exportTimeout = 10 * time.Second // default for OTEL_EXPORTER_OTLP_TIMEOUT
	otlpHTTPPort  = "4318"           // standard port of OTLP over HTTP
	tracesPath    = "/v1/traces"     // URL path appended to a base OTLP endpoint
)

// collectorConfig is the OTLP destination of spans.
type collectorConfig struct {
	endpoint        string // a URL or a gRPC target
	insecure        bool   // use plaintext if the endpoint is not a URL
	urlIncludesPath bool   // the URL is complete, so tracesPath is not appended
}

// resolveCollectorConfig returns the OTLP collector to export to. It uses configuredEndpoint, or
// the OTEL_* environment variables if configuredEndpoint is empty. ok is false if export is
// disabled.
func (e *otelEnvReader) resolveCollectorConfig(configuredEndpoint string) (c collectorConfig, ok bool) {
	if e.readBool("OTEL_SDK_DISABLED") {
		return c, false
	}

	if configuredEndpoint != "" {
		return collectorConfig{
			endpoint:        configuredEndpoint,
			insecure:        true,
			urlIncludesPath: strings.HasSuffix(configuredEndpoint, tracesPath),
		}, true
	}

	if e.readChoice([]string{"otlp", "none"}, "OTEL_TRACES_EXPORTER") == "none" {
		return c, false
	}

	names := otlpEnvVarNames("ENDPOINT")
	for i, name := range names {
		if endpoint, ok := readEnv(e, parseEndpoint, name); ok {
			return collectorConfig{endpoint, e.readBool(otlpEnvVarNames("INSECURE")...), i == 0}, true
		}
	}
	return c, false
}

func (e *otelEnvReader) hasCollector(configuredEndpoint string) bool {
	_, ok := e.resolveCollectorConfig(configuredEndpoint)
	return ok
}

// parseEndpoint accepts a URL with a host, or any gRPC target such as host:port, unix:path or
// dns:///host:port.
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

// newOTLPExporter creates the OTLP exporter for c. The SDK reads the environment too, but the
// options set here override it.
func (e *otelEnvReader) newOTLPExporter(ctx context.Context, c collectorConfig) (sdktrace.SpanExporter, error) {
	timeout := e.readMillis(exportTimeout, otlpEnvVarNames("TIMEOUT")...)
	gzip := e.readChoice([]string{"none", "gzip"}, otlpEnvVarNames("COMPRESSION")...) == "gzip"
	if e.usesHTTP(c) {
		compression := otlptracehttp.NoCompression
		if gzip {
			compression = otlptracehttp.GzipCompression
		}
		return otlptracehttp.New(ctx, otlptracehttp.WithEndpointURL(c.url()), otlptracehttp.WithTimeout(timeout),
			otlptracehttp.WithCompression(compression))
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

// usesHTTP reports whether to export over HTTP rather than gRPC. OTEL_EXPORTER_OTLP_PROTOCOL
// decides if it is set. Otherwise only port 4318 uses HTTP.
func (e *otelEnvReader) usesHTTP(c collectorConfig) bool {
	switch e.readChoice([]string{"grpc", "http/protobuf"}, otlpEnvVarNames("PROTOCOL")...) {
	case "grpc":
		return false
	case "http/protobuf":
		return true
	}
	u, err := url.Parse(c.url())
	return err == nil && u.Port() == otlpHTTPPort
}

// url returns the full URL for export over HTTP.
func (c collectorConfig) url() string {
	whole := c.endpoint
	if !isURL(whole) {
		whole = "http://" + whole
	}
	if c.urlIncludesPath {
		return whole
	}
	return strings.TrimSuffix(whole, "/") + tracesPath
}

// CheckEndpoint returns an error if endpoint is not a valid OTLP endpoint. An empty one is valid.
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

package tracing

import (
	"fmt"
	"strings"
)

// RatioDefault is the fraction of appends that is sampled if traces are exported and no ratio is
// set.
const RatioDefault = 0.01

// Ratio returns the sampling ratio for appends that have no trace context. setting is the value of
// --trace-ratio. If setting is empty, the ratio comes from OTEL_TRACES_SAMPLER. Every sampler is
// treated as parent-based: a request that has a trace context keeps its own sampling decision.
//
// If neither is set, the ratio is RatioDefault when a collector is configured (by endpoint or by
// the environment), and 0 otherwise.
//
// Ratio returns an error only for an invalid setting. An invalid environment variable counts as
// unset, and New warns about it.
func Ratio(setting, endpoint string) (float64, error) {
	if setting == "" {
		return new(otelEnvReader).samplingRatio(endpoint), nil
	}
	v, err := parseFraction(setting)
	if err != nil {
		return 0, fmt.Errorf("--trace-ratio %q: %w", setting, err)
	}
	return v, nil
}

var samplerNames = []string{
	"always_on", "always_off", "traceidratio", "parentbased_always_on", "parentbased_always_off",
	"parentbased_traceidratio",
}

func (e *otelEnvReader) samplingRatio(endpoint string) float64 {
	switch strings.TrimPrefix(e.readChoice(samplerNames, "OTEL_TRACES_SAMPLER"), "parentbased_") {
	case "always_on":
		return 1
	case "always_off":
		return 0
	case "traceidratio":
		if v, ok := readEnv(e, parseFraction, "OTEL_TRACES_SAMPLER_ARG"); ok {
			return v
		}
		return 1
	}

	if e.hasCollector(endpoint) {
		return RatioDefault
	}
	return 0
}

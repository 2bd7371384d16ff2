package tracing

import (
	"fmt"
	"strings"
)

// RatioDefault is the fraction of appends that is sampled if traces are exported and no ratio is
// set.
const RatioDefault = 0.01

// Ratio returns the fraction to sample of the appends that have no trace context. It uses setting
// if that is not empty, and otherwise OTEL_TRACES_SAMPLER. If neither is set, it returns
// RatioDefault when spans are exported (to endpoint, or as the environment specifies) and 0 when
// they are not. All samplers are treated as parent-based.
//
// Only an invalid setting is an error. An invalid variable counts as unset, and New warns about it.
func Ratio(setting, endpoint string) (float64, error) {
	if setting == "" {
		return new(environment).ratio(endpoint), nil
	}
	v, err := parseFraction(setting)
	if err != nil {
		return 0, fmt.Errorf("--trace-ratio %q: %w", setting, err)
	}
	return v, nil
}

var samplers = []string{"always_on", "always_off", "traceidratio", "parentbased_always_on", "parentbased_always_off", "parentbased_traceidratio"}

func (e *environment) ratio(endpoint string) float64 {
	switch strings.TrimPrefix(e.choice(samplers, "OTEL_TRACES_SAMPLER"), "parentbased_") {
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
	if e.exports(endpoint) {
		return RatioDefault
	}
	return 0
}

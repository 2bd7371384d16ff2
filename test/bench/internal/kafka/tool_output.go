package kafka

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
)

// fetchMiBPerSecond is consumer-perf-test's fetch.MB.sec, which counts in units of 2^20 bytes.
const fetchMiBPerSecond = "fetch_mib_per_s"

// numberPattern matches a decimal number. It limits the digits, so that every match is a finite
// float64.
const numberPattern = `(\d{1,15}(?:\.\d{1,15})?)`

// compileSummaryPattern compiles a regular expression that matches whole lines of a Kafka tool's
// output. Each # in the pattern captures a number.
func compileSummaryPattern(pattern string) *regexp.Regexp {
	return regexp.MustCompile(`(?m)^` + strings.ReplaceAll(pattern, "#", numberPattern) + `$`)
}

var (
	// producerSummaryPattern matches the final line of producer-perf-test. Its progress lines start
	// the same way, but have no percentiles.
	producerSummaryPattern = compileSummaryPattern(`# records sent, # records/sec .*, # ms 50th, .*, # ms 99th, .*`)

	// These match two lines of producer-perf-test's --print-metrics.
	batchSizePattern   = compileSummaryPattern(`producer-metrics:batch-size-avg:\S+ +: #`)
	requestSizePattern = compileSummaryPattern(`producer-metrics:request-size-avg:\S+ +: #`)

	// consumerSummaryPattern matches the result of consumer-perf-test. It includes the header line,
	// so that it stops matching if a Kafka release changes the columns.
	consumerSummaryPattern = compileSummaryPattern(
		`start.time, end.time, data.consumed.in.MB, MB.sec, data.consumed.in.nMsg, nMsg.sec, ` +
			`rebalance.time.ms, fetch.time.ms, fetch.MB.sec, fetch.nMsg.sec\n(?:WARNING: .*\n)?(?:[^,\n]+, ){4}#, (?:[^,\n]+, ){3}#, [^,\n]+`)

	latencySummaryPattern = compileSummaryPattern(`Avg latency: # ms\nPercentiles: 50th = #, 99th = #, 99\.9th = \d+`)

	// loggedErrorPattern matches a log message of level ERROR, or the start of an uncaught or
	// printed exception. producer-perf-test prints the exception of a failed record and exits with
	// code 0.
	loggedErrorPattern = regexp.MustCompile(
		`(?m)^(?:\[.*\] ERROR |Exception in thread |org\.apache\.kafka\.common\.errors\.).*$`)
)

func findLoggedError(stderr string) string { return loggedErrorPattern.FindString(stderr) }

// findNumbers finds a Kafka tool's summary line in its output, and returns the numbers that the
// summary pattern captures.
func findNumbers(summary *regexp.Regexp, output string) (numbers []float64, err error) {
	match := summary.FindStringSubmatch(output)
	if match == nil {
		return nil, errors.New("the tool's output has no summary")
	}

	for _, text := range match[1:] {
		number, err := strconv.ParseFloat(text, 64)
		if err != nil {
			return nil, err
		}
		numbers = append(numbers, number)
	}

	return numbers, nil
}

// parseProducerOutput parses the output of producer-perf-test, which must have sent all records.
func parseProducerOutput(output string, records int) (metrics, error) {
	n, err := findNumbers(producerSummaryPattern, output)
	if err != nil {
		return nil, err
	}
	if n[0] != float64(records) {
		return nil, fmt.Errorf("the tool sent %.0f of %d records", n[0], records)
	}

	batchBytes, batchErr := findNumbers(batchSizePattern, output)
	requestBytes, requestErr := findNumbers(requestSizePattern, output)
	if batchErr != nil || requestErr != nil || batchBytes[0] == 0 {
		return nil, errors.New("the tool's output lacks the sizes of its batches and requests")
	}
	return metrics{
		recordsPerSecond: n[1], latencyP50: n[2], latencyP99: n[3], batchesPerRequest: requestBytes[0] / batchBytes[0],
	}, nil
}

// parseConsumerOutput parses the output of consumer-perf-test, which must have read all records.
func parseConsumerOutput(output string, records int) (metrics, error) {
	n, err := findNumbers(consumerSummaryPattern, output)
	if err != nil {
		return nil, err
	}
	if n[0] != float64(records) {
		return nil, fmt.Errorf("the tool consumed %.0f of %d records", n[0], records)
	}
	return metrics{fetchMiBPerSecond: n[1]}, nil
}

// parseLatencyOutput parses the output of e2e-latency, which prints no record count. The tool
// rounds its percentiles down to whole milliseconds, so they can be 0.
func parseLatencyOutput(output string, _ int) (metrics, error) {
	n, err := findNumbers(latencySummaryPattern, output)
	if err != nil {
		return nil, err
	}
	return metrics{latencyMean: n[0], latencyP50: n[1], latencyP99: n[2]}, nil
}

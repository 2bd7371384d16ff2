package kafka

import (
	"maps"
	"math"
	"strings"
	"testing"
)

const (
	producerOutput = `4001 records sent, 800.2 records/sec (0.78 MB/sec), 12.5 ms avg latency, 310.0 ms max latency.
12000 records sent, 8528.784648 records/sec (8.33 MB/sec), 184.21 ms avg latency, 455.00 ms max latency, 178 ms 50th, 330 ms 95th, 352 ms 99th, 360 ms 99.9th.
producer-metrics:batch-size-avg:{client-id=perf-producer-client}      : 15000.000
producer-metrics:request-size-avg:{client-id=perf-producer-client}    : 60000.000
`
	consumerHeader = "start.time, end.time, data.consumed.in.MB, MB.sec, data.consumed.in.nMsg, nMsg.sec, " +
		"rebalance.time.ms, fetch.time.ms, fetch.MB.sec, fetch.nMsg.sec\n"
	consumerLine = "2026-01-02 10:00:00:000, 2026-01-02 10:00:03:500, 11.7188, 3.3482, 12000, 3428.5714, 3000, " +
		"500, 23.4375, 24000.0000\n"
	latencyOutput = "0\t95.123456\n1000\t0.8\nAvg latency: 0.9312 ms\nPercentiles: 50th = 0, 99th = 4, 99.9th = 17\n"
)

func TestToolOutputParsers(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		name    string
		parse   func(string, int) (metrics, error)
		output  string
		records int
		want    metrics
		wantErr string
	}{
		{"producer", parseProducerOutput, producerOutput, 12000,
			metrics{recordsPerSecond: 8528.784648, latencyP50: 178, latencyP99: 352, batchesPerRequest: 4}, ""},
		{"producer with failed records", parseProducerOutput, producerOutput, 12001, nil, "sent 12000 of 12001"},
		{"producer with progress only",
			parseProducerOutput, strings.SplitAfter(producerOutput, "\n")[0], 4001, nil, "no summary"},
		{"consumer", parseConsumerOutput, consumerHeader + consumerLine, 12000, metrics{fetchMiBPerSecond: 23.4375},
			""},
		{"consumer that timed out", parseConsumerOutput,
			consumerHeader + "WARNING: Exiting before consuming\n" + consumerLine, 20000, nil,
			"consumed 12000 of 20000"},
		{"consumer with other columns", parseConsumerOutput, "time, " + consumerHeader + consumerLine,
			12000, nil, "no summary"},
		{"consumer without fetch time", parseConsumerOutput,
			consumerHeader + strings.Replace(consumerLine, "23.4375", "Infinity", 1), 12000, nil, "no summary"},
		{"latency below 1 ms",
			parseLatencyOutput, latencyOutput, 2000, metrics{latencyMean: 0.9312, latencyP50: 0, latencyP99: 4}, ""},
		{"latency without output", parseLatencyOutput, "", 2000, nil, "no summary"},
	} {
		got, err := tc.parse(tc.output, tc.records)
		if !maps.Equal(got, tc.want) || (err == nil) != (tc.wantErr == "") ||
			err != nil && !strings.Contains(err.Error(), tc.wantErr) {
			t.Errorf("%s: parsing the output = %v, %v, want %v and error %q", tc.name, got, err, tc.want, tc.wantErr)
		}
	}
}

func TestToolLogErrorsAreFound(t *testing.T) {
	t.Parallel()
	const warning = "[main] WARN org.apache.kafka.clients.NetworkClient - Error while fetching metadata\n"
	for _, line := range []string{
		"",
		"[kafka-producer-network-thread | perf-producer-client] ERROR org.apache.kafka.clients.NetworkClient - " +
			"failed authentication",
		"org.apache.kafka.common.errors.TimeoutException: Expiring 15 record(s)",
		`Exception in thread "main" java.lang.OutOfMemoryError`,
	} {
		if got := findLoggedError(warning + line + "\n" + warning); got != line {
			t.Errorf("findLoggedError = %q, want %q", got, line)
		}
	}
}

// Every value that a parser accepts must be valid in the JSON results file.
func FuzzToolOutput(f *testing.F) {
	for _, output := range []string{producerOutput, consumerHeader + consumerLine, latencyOutput} {
		f.Add(output, 12000)
	}

	f.Fuzz(func(t *testing.T, output string, records int) {
		for _, parse := range []func(string, int) (metrics, error){
			parseProducerOutput, parseConsumerOutput, parseLatencyOutput,
		} {
			m, err := parse(output, records)
			if (err == nil) != (len(m) > 0) {
				t.Errorf("parser returned %v, %v, want either metrics or an error", m, err)
			}

			for name, value := range m {
				if !(value >= 0) || math.IsInf(value, 0) {
					t.Errorf("parsed metric %s = %v, want a finite, non-negative value", name, value)
				}
			}
		}

		if line := findLoggedError(output); !strings.Contains(output, line) || strings.Contains(line, "\n") {
			t.Errorf("findLoggedError = %q, want a single line of the log", line)
		}
	})
}

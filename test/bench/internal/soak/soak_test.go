package soak

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// checkError fails the test unless err contains want. An empty want requires a nil error.
func checkError(t *testing.T, name string, err error, want string) {
	t.Helper()
	if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
		t.Errorf("%s: got error %v, want %q", name, err, want)
	}
}

func TestSequenceCheckerFindsWrongRecords(t *testing.T) {
	t.Parallel()
	record := func(partition int32, p payload) *kgo.Record {
		return &kgo.Record{Partition: partition, Value: p.encode()}
	}
	corrupt := record(0, payload{sequence: 1})
	corrupt.Value[valueBytes-1]++

	for _, c := range []struct {
		name   string
		second *kgo.Record
		want   string
	}{
		{"next record", record(0, payload{sequence: 1}), ""},
		{"other partition", record(1, payload{}), ""},
		{"other producer", record(0, payload{producer: 1}), ""},
		{"duplicate", record(0, payload{}), "duplicate"},
		{"gap", record(0, payload{sequence: 2}), "gap"},
		{"aborted", record(0, payload{sequence: 1, aborted: true}), "aborted"},
		{"unknown producer", record(0, payload{producer: 2}), "unknown producer"},
		{"corrupt", corrupt, "corrupt"},
		{"empty", &kgo.Record{}, "0 bytes"},
	} {
		checker := newSequenceChecker(2, 2)
		checkError(t, "first record", checker.check(record(0, payload{})), "")
		checkError(t, c.name, checker.check(c.second), c.want)
	}
}

func TestKeyVersionsRequireLastValue(t *testing.T) {
	t.Parallel()
	const keys = 3
	writer := newKeyedRecordGenerator(keys)
	var log []*kgo.Record
	for range keys + 1 {
		log = append(log, writer.nextRecord(1))
	}

	update := log[keys]
	replaced := slices.IndexFunc(log, func(r *kgo.Record) bool { return slices.Equal(r.Key, update.Key) })
	without := func(i int) []*kgo.Record { return slices.Delete(slices.Clone(log), i, i+1) }
	read := func(records []*kgo.Record) error {
		versions := make(keyVersions, keys)
		for _, r := range records {
			if err := versions.add(r); err != nil {
				return err
			}
		}
		return versions.compare(writer.versions)
	}

	checkError(t, "not compacted", read(log), "")
	checkError(t, "compacted", read(without(replaced)), "")
	checkError(t, "lost update", read(without(keys)), "version 1 instead of 2")
	checkError(t, "lost key", read(without((replaced+1)%keys)), "version 0 instead of 1")
	checkError(t, "reordered", read(append(without(replaced), log[replaced])), "follows version 2")
	checkError(t, "unknown key", read([]*kgo.Record{{Key: []byte{0, 0, 0, keys}, Value: update.Value}}), "unknown key")
}

func TestHistogramQuantilesPerWindow(t *testing.T) {
	t.Parallel()
	var r latencyRecorder
	var total histogram
	for ms := 1; ms <= 100; ms++ {
		r.record(time.Duration(ms) * time.Millisecond)
		if ms%50 == 0 {
			total.add(r.takeWindow())
		}
	}

	for _, want := range []float64{1, 50, 99, 100} {
		if got := total.quantileMillis(want / 100); got < want || got > want*bucketGrowthFactor {
			t.Errorf("percentile %v = %v ms, want %v to %v", want, got, want, want*bucketGrowthFactor)
		}
	}

	if got := r.takeWindow().quantileMillis(0.99); !math.IsInf(got, 1) {
		t.Errorf("p99 of an empty window = %v ms, want +Inf", got)
	}

	r.record(-time.Second)
	r.record(24 * time.Hour)
	if w := r.takeWindow(); w[0] != 1 || w[bucketCount-1] != 1 {
		t.Error("latencies outside the range are not in the first and the last bucket")
	}
}

func TestSampleCombinesNodeMetrics(t *testing.T) {
	t.Parallel()
	text := `# TYPE go_goroutines gauge
go_goroutines 7
# TYPE process_open_fds gauge
process_open_fds 8
# TYPE multiraft_transactions_ended_total counter
multiraft_transactions_ended_total{result="committed"} 9
multiraft_transactions_ended_total{result="aborted"} 1
multiraft_transactions_ended_total{result="aborted_by_operator"} 5
`

	checkError(t, "incomplete metrics", new(sample).addMetrics([]byte(text)), "is missing")
	for _, c := range metricColumns {
		if !strings.Contains(text, c.metric) {
			text += fmt.Sprintf("# TYPE %s counter\n%[1]s 2\n", c.metric)
		}
	}

	var s sample
	for range 2 {
		checkError(t, "complete metrics", s.addMetrics([]byte(text)), "")
	}

	got := []float64{s[goroutines], s[transactionsCommitted], s[transactionsAborted], s[compactionPasses]}
	if want := []float64{7, 18, 2, 4}; !slices.Equal(got, want) {
		t.Errorf("goroutines, commits, aborts and compaction passes after addMetrics for 2 nodes = %v, want %v",
			got, want)
	}
}

// steadySamples returns nine samples of a run at a constant 1,000 records/s. The summary compares
// thirds of a run, so each third has three samples.
func steadySamples() []sample {
	samples := make([]sample, 9)
	for i := range samples {
		s := &samples[i]
		s[elapsedSeconds], s[acknowledgedRecords] = float64(5*i), float64(5000*i)
		for _, rule := range growthLimits {
			s[rule.column] = 100
		}
		for _, a := range countersThatMustIncrease {
			s[a.column] = float64(i)
		}
	}
	return samples
}

func TestSummaryReportsUnmetRequirements(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name     string
		column   column
		from, to int // the test sets the column to value in the samples [from, to)
		value    float64
		want     string
	}{
		{"memory within the limit", memoryMiB, 6, 9, 109, ""},
		{"memory grows", memoryMiB, 6, 9, 111, "Memory, MiB"},
		{"memory shrinks", memoryMiB, 6, 9, 50, ""},
		{"disk spike", diskMiB, 8, 9, 126, "Disk, MiB"},
		{"one slow window", p99Millis, 8, 9, 1000, ""},
		{"p99 grows", p99Millis, 7, 9, 140, "p99"},
		{"stalled first third", p99Millis, 0, 3, math.Inf(1), "p99"},
		{"goroutine leak", goroutines, 6, 9, 130, "Goroutines"},
		{"compaction stops", compactionPasses, 6, 9, 6, "Compaction passes"},
		{"compaction fails", compactionFailures, 4, 9, 1, "Failed compaction"},
		{"retention starts late", ordersTopicDeletedRecords, 0, 3, 0, "topic orders"},
		{"no aborts", transactionsAborted, 0, 9, 0, "Transactions aborted"},
		{"rate drops", acknowledgedRecords, 8, 9, 39_000, "Records/s"},
	} {
		samples := steadySamples()
		for i := c.from; i < c.to; i++ {
			samples[i][c.column] = c.value
		}

		text, err := summarize(samples, 1000)
		checkError(t, c.name, err, c.want)
		if got := strings.Count(text, "| no |"); got != min(1, len(c.want)) {
			t.Errorf("%s: summary has %d unmet requirements, want %d:\n%s", c.name, got, min(1, len(c.want)), text)
		}
	}
}

func TestParseFlagsRejectsInvalidValues(t *testing.T) {
	t.Parallel()
	for _, c := range [][2]string{{"", ""}, {"-duration 90s -warmup 30s", ""}, {"-duration 5m", "-duration"},
		{"-warmup 0s", "-warmup"}, {"-rate -1", "-rate"}, {"extra", "unexpected"}} {
		_, err := parseFlags(strings.Fields(c[0]))
		checkError(t, c[0], err, c[1])
	}
}

package fsync

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/multiraftd/multiraftd/cmd/mrbench/load"
	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

func TestFlagsSelectWorkloadsAndSystems(t *testing.T) {
	o, err := parseFlags(strings.Fields("-workloads one,100B -systems kafka,multiraftd -rounds 2 -duration 1s"))
	want := "[one 100B] [kafka multiraftd] 2 1s"
	if err != nil || fmt.Sprint(o.workloads, o.systems, o.rounds, o.duration) != want {
		t.Errorf("parseFlags = %+v, %v, want %s", o, err, want)
	}

	o, err = parseFlags(nil)
	if err != nil || len(o.workloads) != len(workloads) || len(o.systems) != 3 {
		t.Errorf("parseFlags(nil) = %+v, %v, want all workloads and systems", o, err)
	}

	for _, bad := range []string{"-workloads=all", "-systems=", "-rounds=0", "-duration=0s", "-duration=fast"} {
		if _, err := parseFlags([]string{bad}); err == nil {
			t.Errorf("parseFlags(%s) succeeded, want an error", bad)
		}
	}
}

func TestTableIgnoresFailedRounds(t *testing.T) {
	at := func(rate float64) *result {
		r := &result{readMBPerS: 4, cpuMicrosPerRecord: 5, memoryMB: 6}
		r.RecordsPerS = rate
		r.MBPerS = 1
		r.LatencyMillis.P50 = 2
		r.LatencyMillis.P99 = 3
		return r
	}

	got := markdown("", []harness.Series[result]{
		{Name: "ours", Rounds: []*result{at(100), at(200), at(900)}},
		{Name: "theirs", Rounds: []*result{at(25), nil, at(225)}},
		{Name: "broken", Rounds: []*result{nil, nil, nil}},
	})
	for _, want := range []string{
		"| ours | 200 | 1.00 | 2.00 | 3.00 | 4.00 | 5.00 | 6.00 |  |",
		"| theirs (1 of 3 runs failed) | 125 | 1.00 | 2.00 | 3.00 | 4.00 | 5.00 | 6.00 | 4.000 (4.000 to 4.000) |",
		"| broken (3 of 3 runs failed) | ? | ? | ? | ? | ? | ? | ? |  |",
	} {
		if !strings.Contains(got, want) {
			t.Errorf("the table lacks %q:\n%s", want, got)
		}
	}
}

// fakeProducer acknowledges or rejects each record after a millisecond.
type fakeProducer struct {
	generator          *load.Generator
	err                error
	recordsByPartition [2]uint64
	valueBytes         int
}

func (p *fakeProducer) Append(_ context.Context, partition int, sequence uint64, value []byte) error {
	<-time.After(time.Millisecond)
	p.recordsByPartition[partition]++
	p.valueBytes = len(value)
	p.generator.CompleteRecord(partition, sequence, p.err)
	return nil
}

func (p *fakeProducer) Close(context.Context) error { return nil }

func (p *fakeProducer) run(t *testing.T) (stats load.Stats, err error) {
	w := workload{partitions: 2, clients: 1, recordsInFlight: 20, recordBytes: 100}
	synctest.Test(t, func(t *testing.T) {
		stats, err = w.generate(t.Context(), 50*time.Millisecond, func(_ int, g *load.Generator) load.Producer {
			p.generator = g
			return p
		})
	})
	return stats, err
}

func TestRunReportsAcknowledgedRecords(t *testing.T) {
	var p fakeProducer
	stats, err := p.run(t)

	sent := p.recordsByPartition
	if err != nil || stats.Records != sent[0]+sent[1] || min(sent[0], sent[1]) == 0 || p.valueBytes != 100 {
		t.Errorf("generate = %+v, %v with %+v, want one 100 B record per append, on both partitions", stats, err, p)
	}
}

func TestRunFailsOnRejectedRecord(t *testing.T) {
	p := fakeProducer{err: errors.New("disk full")}
	if _, err := p.run(t); !errors.Is(err, p.err) {
		t.Errorf("generate with failing appends = %v, want %v", err, p.err)
	}
}

func TestCompareReportsMissingBinaries(t *testing.T) {
	err := Run(t.Context(), []string{"-bin", t.TempDir()})
	if err == nil || !strings.Contains(err.Error(), "make bench") {
		t.Errorf("Run without binaries = %v, want an error that suggests make bench", err)
	}
}

// TestCompareRunsRealSystems benchmarks real three-process clusters of multiraftd and Kafka.
func TestCompareRunsRealSystems(t *testing.T) {
	bin := os.Getenv("BENCH_TEST_BIN")
	if bin == "" {
		t.Skip("run make test-bench, which builds the systems and passes their path")
	}

	o, err := parseFlags([]string{"-bin", bin, "-workloads=one", "-rounds=1", "-duration=200ms", "-warmup=0"})
	if err != nil {
		t.Fatal(err)
	}

	var out strings.Builder
	if err := compareSystems(t.Context(), o, &out); err != nil {
		t.Fatal(err)
	}

	t.Logf("\n%s", &out)
	for _, want := range []string{"| multiraftd |", "| kafka |", "| kafka-fsync |", "kafka_2.13-4."} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("the report lacks %q", want)
		}
	}
}

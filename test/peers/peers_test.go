package main

import (
	"context"
	"errors"
	"io"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/test/trial"
)

func TestFlagsSelectWorkloadsAndSystems(t *testing.T) {
	o, err := parseFlags([]string{
		"-workloads", "one,16B", "-systems", "etcd,multiraftd", "-rounds", "2", "-duration", "1s",
	})
	if err != nil || joinNames(o.workloads) != "one,16B" || joinNames(o.systems) != "etcd,multiraftd" ||
		o.rounds != 2 || o.duration != time.Second {
		t.Errorf("parseFlags = %+v, %v, want workloads one,16B, systems etcd,multiraftd and 2 rounds of 1s", o, err)
	}

	o, err = parseFlags(nil)
	if err != nil || len(o.workloads) != len(workloads) || len(o.systems) != len(systems) {
		t.Errorf("parseFlags(nil) = %+v, %v, want all workloads and systems", o, err)
	}

	for _, bad := range []string{"-workloads=all", "-systems=", "-rounds=0", "-duration=0s", "-duration=fast"} {
		if _, err := parseFlags([]string{bad}); err == nil {
			t.Errorf("parseFlags(%s) succeeded, want an error", bad)
		}
	}
}

func TestWorkloadAdjustmentsAreDocumented(t *testing.T) {
	o := options{binDir: "bin", duration: time.Second}
	for _, w := range workloads {
		for _, s := range systems {
			l := s.runParamsFor(o, w)
			if s.adaptWorkload == nil && l.workload != w {
				t.Errorf("%s: runParamsFor(%v) = %v, want the workload unchanged", s.name, w, l)
			}
			if s.adaptWorkload != nil && l.workload != w && !strings.Contains(s.notes, "4,096") {
				t.Errorf("%s runs %v instead of %v, but its notes do not mention this", s.name, l, w)
			}

			if l.partitions != w.partitions || l.recordBytes != w.recordBytes ||
				l.recordsInFlight > w.recordsInFlight || l.recordsInFlight < l.clients {
				t.Errorf("%s: runParamsFor(%v) = %v, want the same partitions and record size, "+
					"and %d to %d records in flight", s.name, w, l, l.clients, w.recordsInFlight)
			}
		}
	}
}

func TestSendModeSetsBatchingFlags(t *testing.T) {
	many := runParams{workload: workloads[0]}
	one := runParams{workload: workloads[2]}
	for _, c := range []struct {
		mode sendMode
		load runParams
		want string // the mrbench flags that must follow the flags shared by all modes
	}{
		{modeStream, many, ""},
		{modeSingleRecord, many, "--batch-bytes 1 --linger 0"},
		{modeUnary, many, "--batch-bytes 1 --linger 0 --mode unary"},
		{modeStream, one, "--linger 0"},
	} {
		got := c.mode.flags(c.load)
		if own := strings.Join(got[slices.Index(got, "3")+1:], " "); own != c.want {
			t.Errorf("mrbench flags for mode %d with %d records in flight = %q, want %q",
				c.mode, c.load.recordsInFlight, own, c.want)
		}
	}
}

func TestNATSConfigSyncInterval(t *testing.T) {
	s := &serverSet{dir: "/d", clientAddrs: []string{"c1", "c2", "c3"}, peerAddrs: []string{"p1", "p2", "p3"}}
	always := natsConfig(s, 1, "always")
	left := natsConfig(s, 1, "")
	for _, line := range []string{
		"server_name: server2\n", `listen: "c2"`, `listen: "p2"`,
		`routes: ["nats-route://p1", "nats-route://p2", "nats-route://p3"]`, `store_dir: "/d/data2"`,
	} {
		if !strings.Contains(always, line) || !strings.Contains(left, line) {
			t.Errorf("want %q in both NATS configs:\n%s\n%s", line, always, left)
		}
	}

	if !strings.Contains(always, "sync_interval: always\n") || strings.Contains(left, "sync") {
		t.Errorf("want sync_interval: always in the first NATS config and no sync setting in the second:\n%s\n%s",
			always, left)
	}
}

func TestTableOmitsEmptyColumns(t *testing.T) {
	x := newTable(workloads[0], []benchmarkedSystem{{name: "ours", fsyncGuarantee: fsyncOnMajority}})
	f := newResult(100, 1)
	f.MemoryMB = 64
	x.rows[0].addResult(f, nil)
	var out strings.Builder
	x.print(&out)
	if !strings.HasPrefix(out.String(), "| System | fsync before ack | records/s | MB/s | p50 ms | p99 ms | MB of "+
		"memory | ours / it (95 % interval) |\n|---|---|---|---|---|---|---|---|\n") {
		t.Errorf("printed table:\n%s\nwant a header with the memory column and without the empty columns", &out)
	}
}

func newResult(rate, p50 float64) trial.Results {
	f := trial.Results{RecordsPerS: rate, MBPerS: rate / 1e6}
	f.Latency.P50 = p50
	f.Latency.P99 = 2 * p50
	return f
}

func TestTableIgnoresFailedRounds(t *testing.T) {
	x := newTable(workloads[0], []benchmarkedSystem{
		{name: "ours", fsyncGuarantee: fsyncOnMajority},
		{name: "theirs", fsyncGuarantee: fsyncOnNoReplica},
		{name: "broken", fsyncGuarantee: fsyncOnMajority},
	})

	failed := errors.New("failed")
	for round, f := range []trial.Results{newResult(100, 1), newResult(200, 2), newResult(900, 30)} {
		x.rows[0].addResult(f, nil)
		var err error
		if round == 1 {
			err = failed
		}
		x.rows[1].addResult(newResult(f.RecordsPerS/4, 1000), err)
		x.rows[2].addResult(trial.Results{}, failed)
	}

	var out strings.Builder
	x.print(&out)
	lines := strings.Split(out.String(), "\n")
	for i, want := range map[int]string{
		0: "| System | fsync before ack | records/s | MB/s | p50 ms | p99 ms | ours / it (95 % interval) |",
		2: "| ours | on a majority | 200 | 0.00 | 2.00 | 4.00 | |",
		3: "| theirs (1 of 3 runs failed) | none yet | 125 | 0.00 | 1000 | 2000 | 4.00 (4.00 to 4.00) |",
		4: "| broken (3 of 3 runs failed) | on a majority | ? | ? | ? | ? | ? |",
	} {
		if lines[i] != want {
			t.Errorf("table line %d = %s\nwant %s", i, lines[i], want)
		}
	}
}

func TestUnbatchedRunSkippedIfOneRecordInFlight(t *testing.T) {
	for _, w := range workloads {
		there := slices.ContainsFunc(newTable(w, systems).rows, func(r *resultRow) bool {
			return r.system.name == "multiraftd-single"
		})
		if there != (w.recordsInFlight > 1) {
			t.Errorf("table for workload %v has a multiraftd-single row = %v, want %v", w, there, w.recordsInFlight > 1)
		}
	}
}

func TestCompareContinuesAfterFailedRun(t *testing.T) {
	turn := 0
	broken := benchmarkedSystem{
		name:           "broken",
		fsyncGuarantee: fsyncOnMajority,
		run: func(context.Context, runParams) (trial.Results, error) {
			return trial.Results{}, errors.New("no disk")
		},
	}

	works := benchmarkedSystem{
		name:           "works",
		fsyncGuarantee: fsyncOnMajority,
		run: func(context.Context, runParams) (trial.Results, error) {
			turn++
			return newResult(100, 1), nil
		},
	}

	var out, progress strings.Builder
	err := compareSystems(t.Context(),
		options{rounds: 2, workloads: workloads[:1], systems: []benchmarkedSystem{works, broken}}, &out, &progress)
	if !errors.Is(err, errRunsFailed) || turn != 2 ||
		!strings.Contains(out.String(), "| broken (2 of 2 runs failed) |") ||
		!strings.Contains(progress.String(), "broken: failed: no disk") {
		t.Errorf("compareSystems = %v after %d successful runs, want errRunsFailed after 2, "+
			"with the failures in the table and progress log:\n%s\n%s", err, turn, &out, &progress)
	}
}

func TestCompareReportsMissingBinaries(t *testing.T) {
	err := compareSystems(t.Context(), options{binDir: t.TempDir(), rounds: 1, workloads: workloads, systems: systems},
		io.Discard, io.Discard)
	if err == nil || !strings.Contains(err.Error(), "make compare") {
		t.Errorf("compareSystems without binaries = %v, want an error that suggests make compare", err)
	}
}

// TestCompareRunsRealSystems benchmarks real three-process clusters of multiraftd, NATS and Kafka.
// `make test-compare` builds the binaries.
func TestCompareRunsRealSystems(t *testing.T) {
	bin := os.Getenv("COMPARE_TEST_BIN")
	if bin == "" {
		t.Skip("run make test-compare, which builds the systems and passes their path")
	}

	chosen, err := selectByName(systems, "multiraftd,multiraftd-single,multiraftd-unary,nats-always,nats-default")
	chosen = append(chosen, kafkaSystems...)
	if err != nil {
		t.Fatal(err)
	}

	var out, progress strings.Builder
	o := options{binDir: bin, rounds: 1, duration: 200 * time.Millisecond, systems: chosen,
		workloads: []workload{{name: "tiny", partitions: 3, clients: 2, recordsInFlight: 16, recordBytes: 100}}}
	if err := compareSystems(t.Context(), o, &out, &progress); err != nil {
		t.Fatalf("compareSystems failed: %v\n%s", err, &progress)
	}

	t.Logf("\n%s", &out)
	for _, s := range chosen {
		if !strings.Contains(out.String(), "| "+s.name+" |") ||
			strings.HasPrefix(s.name, "nats") && !strings.Contains(out.String(), "nats-server/v2 v2.") ||
			strings.HasPrefix(s.name, "kafka") && !strings.Contains(out.String(), "kafka_2.13-4.") {
			t.Errorf("report lacks the row or version of %s:\n%s", s.name, &out)
		}
	}
}

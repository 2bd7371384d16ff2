package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"
	"google.golang.org/grpc"

	"github.com/multiraftd/multiraftd/client/clienttest"
	"github.com/multiraftd/multiraftd/cmd/mrbench/load"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func startCluster(t *testing.T) *clienttest.Cluster {
	t.Helper()
	addrs := []string{testkit.ReserveAddr(t), testkit.ReserveAddr(t), testkit.ReserveAddr(t)}
	cluster, err := clienttest.StartOn(testkit.NetworkOf(t).Listen, clienttest.DefaultClusterID, addrs...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cluster.Close)
	return cluster
}

// runBench runs mrbench against a cluster.
func runBench(t *testing.T, cluster *clienttest.Cluster, commandLine string) (code int, stdout, stderr string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	var out, errs bytes.Buffer
	args := append(strings.Fields(commandLine), "--addr", strings.Join(cluster.Addrs(), ","))
	code = run(ctx, args, &out, &errs, grpc.WithContextDialer(testkit.NetworkOf(t).Dial))
	return code, out.String(), errs.String()
}

func runBenchJSON(t *testing.T, cluster *clienttest.Cluster, commandLine string, wantExitCode int) *benchReport {
	t.Helper()
	code, out, errs := runBench(t, cluster, commandLine+" -o json")
	if code != wantExitCode {
		t.Fatalf("mrbench %s exited with %d, want %d\n%s%s", commandLine, code, wantExitCode, out, errs)
	}

	r := &benchReport{}
	if err := json.Unmarshal([]byte(out), r); err != nil {
		t.Fatalf("parsing the JSON output of mrbench %s failed: %v\n%s", commandLine, err, out)
	}
	return r
}

func countStoredRecords(
	t *testing.T, cluster *clienttest.Cluster, topic string, partitions int,
) (recordCount, nonEmptyPartitions int) {
	t.Helper()
	for p := range partitions {
		records, err := cluster.Records(topic, p)
		if err != nil {
			t.Fatal(err)
		}
		recordCount += len(records)
		nonEmptyPartitions += min(len(records), 1)
	}
	return recordCount, nonEmptyPartitions
}

func TestAppendReportMatchesStoredRecords(t *testing.T) {
	for _, mode := range []string{"stream", "unary"} {
		t.Run(mode, func(t *testing.T) {
			cluster := startCluster(t)
			r := runBenchJSON(t, cluster, "append --topic t --create --partitions 6 --records 10007 --size 16 "+
				"--clients 3 --window 300 --verify --mode "+mode, exitOK)
			a := r.AppendStats
			if a == nil || a.Records != 10007 || a.FailedRecords != 0 || a.RecordsPerS <= 0 || a.Batches == 0 ||
				a.LatencyMillis.Max <= 0 {
				t.Fatalf(
					"append stats = %+v, want 10007 records, no failures, and a positive rate, "+
						"batch count and latency", a)
			}

			if n, used := countStoredRecords(t, cluster, "t", 6); n != 10007 || used != 6 {
				t.Errorf("append stored %d records in %d partitions, want 10007 in 6", n, used)
			}

			if r.Verification == nil || r.Verification.AckedRecords != 10007 || r.Verification.failed() ||
				r.ReadStats.Records != 10007 || r.CPU == nil {
				t.Errorf("append --verify: verification %+v, read %+v, CPU %+v, want 10007 records read and "+
					"verified, and CPU stats", r.Verification, r.ReadStats, r.CPU)
			}

			d := r.Workload
			if d.DurabilityMode != "majority-fsync" || d.Partitions != 6 || d.ReplicationFactor != 3 ||
				d.Clients != 3 || d.InFlightRecordsMax != 300 || d.AppendRPCMode != mode {
				t.Errorf("reported workload = %+v, want majority-fsync, 6 partitions, 3 replicas, 3 clients, "+
					"window 300 and mode %s", d, mode)
			}
		})
	}
}

func TestAppendVerifiesDespiteFaults(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		cluster := startCluster(t)
		runBenchJSON(t, cluster, "append --topic t --create --partitions 2 --records 100", exitOK)
		calls := 0
		cluster.SetFault(func(clienttest.Call) clienttest.Fault {
			calls++
			kinds := []clienttest.Fault{
				clienttest.UnknownStored, clienttest.BreakAfter, clienttest.NotLeader, clienttest.Overloaded,
			}
			if calls%5 > 0 {
				return clienttest.None
			}
			return kinds[calls/5%len(kinds)]
		})

		r := runBenchJSON(t, cluster,
			"append --topic t --create --partitions 2 --records 3000 --size 64 --clients 2 --window 128 --verify",
			exitOK)
		if r.AppendStats.Records != 3000 || r.Verification.AckedRecords != 3000 ||
			r.Verification.RecordsFromOtherProducers != 0 || r.ReadStats.Records != 3000 || calls < 10 {
			t.Errorf("append with faults: stats %+v, verification %+v, %d RPCs, want exactly 3000 records appended, "+
				"read and verified, and at least 10 RPCs", r.AppendStats, r.Verification, calls)
		}
	})
}

func TestAppendFailurePrintsPartialReport(t *testing.T) {
	cluster := startCluster(t)
	cluster.CreateTopic("t", 2)
	calls := 0
	cluster.SetFault(func(call clienttest.Call) clienttest.Fault {
		calls++
		if calls > 3 && !call.Read {
			return clienttest.TooLarge
		}
		return clienttest.None
	})

	r := runBenchJSON(t, cluster, "append --topic t --records 100000 --clients 1 --window 64 --verify", exitFailed)
	if r.AppendStats.FailedRecords == 0 || r.AppendStats.Records == 0 || r.AppendStats.Records >= 100000 ||
		r.Verification.failed() || r.Verification.AckedRecords != r.AppendStats.Records {
		t.Errorf("failing append: stats %+v, verification %+v, want some records failed and some acknowledged, "+
			"the latter all verified", r.AppendStats, r.Verification)
	}
}

func TestVerifyFailsOnLostRecords(t *testing.T) {
	j := &benchJob{}
	err := j.verifyAppendedRecords(newRecordChecker(load.NewPayload(3, 16), 1, 1), []load.ClientOutcome{{
		ClientID:        0,
		AppendedRecords: 10,
	}})
	if exitCode(err) != exitFailed || !errors.Is(err, errVerifyFailed) || j.report.Verification.MissingRecords != 10 {
		t.Errorf("verifyAppendedRecords() with nothing stored = %v, %+v, want errVerifyFailed, "+
			"exitFailed and 10 missing records", err, j.report.Verification)
	}
}

func TestReadHonorsRecordLimit(t *testing.T) {
	cluster := startCluster(t)
	runBenchJSON(t, cluster, "append --topic t --create --partitions 5 --records 4000 --size 100", exitOK)
	r := runBenchJSON(t, cluster, "read --topic t --clients 2 --verify", exitOK)
	if r.ReadStats.Records != 4000 || r.Verification.AckedRecords != 4000 || r.ReadStats.MBPerS <= 0 ||
		r.AppendStats != nil || r.CPU == nil {
		t.Errorf("read --verify: stats %+v, verification %+v, want 4000 verified records, a positive rate, "+
			"CPU stats and no append stats", r.ReadStats, r.Verification)
	}

	for _, clients := range []string{"1", "5"} {
		r := runBenchJSON(t, cluster, "read --topic t --records 10 --verify --clients "+clients, exitOK)
		if r.ReadStats.Records != 10 || r.Verification == nil || r.Verification.AckedRecords != 10 {
			t.Errorf("read --records 10 --clients %s: stats %+v, verification %+v, want 10 records read and verified",
				clients, r.ReadStats, r.Verification)
		}
	}

	if r := runBenchJSON(t, cluster, "read --topic t --records 4001 --verify", exitOK); r.ReadStats.Records != 4000 ||
		r.Verification.AckedRecords != 4000 {
		t.Errorf("read --records 4001: stats %+v, verification %+v, want all 4000 records read and verified",
			r.ReadStats, r.Verification)
	}

	if r := runBenchJSON(t, cluster, "read --topic t --duration 1ns", exitOK); r.ReadStats == nil {
		t.Error("read --duration 1ns reported nil ReadStats, want statistics")
	}
}

func TestMixedModeReadsProducedRecords(t *testing.T) {
	cluster := startCluster(t)
	runBenchJSON(t, cluster, "append --topic t --create --partitions 3 --records 500", exitOK)
	r := runBenchJSON(t, cluster, "mixed --topic t --records 5000 --size 20 --clients 2 --window 200 --verify", exitOK)
	if r.AppendStats.Records != 5000 || r.ReadStats.Records != 5000 || r.Verification.AckedRecords != 5000 {
		t.Errorf("mixed --verify: append %+v, read %+v, verification %+v, want 5000 records in each",
			r.AppendStats, r.ReadStats, r.Verification)
	}

	if r := runBenchJSON(t, cluster, "mixed --topic t --records 1 --clients 1", exitOK); r.ReadStats.Records != 1 ||
		r.Verification != nil {
		t.Errorf("mixed --records 1: read %+v, verification %+v, want 1 record and no verification",
			r.ReadStats, r.Verification)
	}
}

func TestAppendEndsAfterDuration(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		cluster := startCluster(t)
		r := runBenchJSON(t, cluster,
			"append --topic t --create --partitions 1 --duration 30ms --rate 2000 --clients 2 --window 16 --verify",
			exitOK)
		if r.AppendStats.Records == 0 || r.AppendStats.ScheduleLagMillis == nil ||
			r.Verification.AckedRecords != r.AppendStats.Records {
			t.Errorf("append --duration --rate: stats %+v, verification %+v, want at least 1 record, all verified, "+
				"and a schedule lag", r.AppendStats, r.Verification)
		}
	})
}

func TestSignalPrintsPartialReport(t *testing.T) {
	cluster := startCluster(t)
	cluster.CreateTopic("t", 1)
	for _, command := range []string{"append", "mixed"} {
		ctx, cancel := context.WithCancel(t.Context())
		calls := 0
		cluster.SetFault(func(call clienttest.Call) clienttest.Fault {
			calls++
			if calls == 20 {
				cancel()
			}
			return clienttest.None
		})

		var out, errs bytes.Buffer
		code := run(ctx,
			[]string{command, "--topic", "t", "--duration", "1h", "--addr", strings.Join(cluster.Addrs(), ",")}, &out,
			&errs)
		if code != exitFailed || !strings.Contains(out.String(), "records/s") ||
			!strings.Contains(errs.String(), "interrupted") {
			t.Errorf(
				"interrupted mrbench %s exited with %d, want exitFailed, a partial report and 'interrupted':\n%s%s",
				command, code, out.String(), errs.String())
		}
	}
}

func TestTextReportHasAllSections(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		cluster := startCluster(t)
		code, out, errs := runBench(t, cluster, "mixed --topic t --create --partitions 2 --records 64 --size 16 "+
			"--clients 2 --window 8 --rate 100000 --verify")
		if code != exitOK {
			t.Fatalf("mrbench mixed exited with %d, want exitOK: %s%s", code, out, errs)
		}

		for _, want := range []string{
			"durable=majority-fsync", "clients=2", "window=8", "record=16B", "batch=262144B", "rate=100000/s",
			"records/s", "MB/s",
			"p50", "p99 ", "p99.9", "max", "errors", "client CPU", "caught up", "verify", "OK",
		} {
			if !strings.Contains(out, want) {
				t.Errorf("the text report lacks %q:\n%s", want, out)
			}
		}
	})
}

func TestBadCommandLinesAreUsageErrors(t *testing.T) {
	cluster := startCluster(t)
	for _, line := range []string{
		"", "write", "append", "append --topic t x", "append --topic t --nonsense", "append --topic t --create",
		"append --topic t --verify --size 15", "append --topic t --window 3 --clients 4",
		"append --topic t --clients 0", "append --topic t --mode both",
		"append --topic t -o yaml", "append --topic t --duration -1s", "append --topic t --timeout 0s",
		"append --topic t --size -1",
		"append --topic t --batch-bytes 0", "read --topic t --create --partitions 1", "append --topic t --records x",
	} {
		if code, out, errs := runBench(t, cluster, line); code != exitUsage {
			t.Errorf("mrbench %s exited with %d, want exitUsage:\n%s%s", line, code, out, errs)
		}
	}

	// runBench adds a valid --addr flag, which overrides "--addr nowhere". The command therefore
	// fails only because the topic does not exist.
	if code, _, errs := runBench(t, cluster, "append --topic t --addr nowhere"); code != exitFailed {
		t.Errorf("append to an unknown topic exited with %d, want exitFailed: %s", code, errs)
	}

	var out, errs bytes.Buffer
	code := run(t.Context(), []string{"append", "--topic", "t", "--addr", "nowhere"}, &out, &errs)
	if code != exitUsage {
		t.Errorf("append --addr nowhere exited with %d, want exitUsage: %s", code, errs.String())
	}
}

func TestSetupErrorsFailBeforeProducing(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		cluster := startCluster(t)
		cluster.CreateTopic("t", 3)
		cluster.SetRecordBytesMax(1000)
		for line, want := range map[string]string{
			"append --topic u":                                      "UNKNOWN_TOPIC",
			"append --topic t --partitions 4":                       "has 3 partitions, but --partitions is 4",
			"append --topic t --size 1001":                          "maximum record size of 1000",
			"append --topic v --create --partitions 1 --replicas 4": "NOT_ENOUGH_NODES",
			"read --topic u":                                        "UNKNOWN_TOPIC",
		} {
			code, out, errs := runBench(t, cluster, line)
			if code != exitFailed || out != "" || !strings.Contains(errs, want) {
				t.Errorf("mrbench %s: exit code %d, stdout %q, stderr %q, want exitFailed, empty stdout and %q",
					line, code, out, errs, want)
			}
		}
	})
}

func TestUnreachableClusterExitCode(t *testing.T) {
	t.Parallel()
	for _, command := range []string{"append", "read", "mixed"} {
		t.Run(command, func(t *testing.T) {
			t.Parallel()
			testkit.WithFakeClock(t, func(t *testing.T) {
				cluster := startCluster(t)
				cluster.Close()

				if code, _, errs := runBench(t, cluster, command+" --topic t"); code != exitUnreachable {
					t.Errorf("mrbench %s on a stopped cluster exited with %d, want exitUnreachable: %s",
						command, code, errs)
				}
			})
		})
	}
}

func TestUnreachableTimeoutEndsBeforeRequestTimeout(t *testing.T) {
	// Map order does not matter.
	for timeout, want := range map[time.Duration]time.Duration{
		time.Second: 500 * time.Millisecond,
		time.Minute: 2 * time.Second,
	} {
		if got := (&options{requestTimeout: timeout}).unreachableTimeout(); got != want {
			t.Errorf("unreachableTimeout() with --timeout %v = %v, want %v", timeout, got, want)
		}
	}
}

func TestCompletionRequiresKnownShell(t *testing.T) {
	for _, tt := range []struct {
		args []string
		code int
	}{
		{[]string{"completion"}, exitUsage},
		{[]string{"completion", "tcsh"}, exitUsage},
		{[]string{"completion", "bash"}, exitOK},
	} {
		var out, errs bytes.Buffer
		code := run(t.Context(), tt.args, &out, &errs)
		if code != tt.code || (out.Len() > 0) != (code == exitOK) || (errs.Len() > 0) != (code != exitOK) {
			t.Errorf("mrbench %v: exit code %d, stdout %q, stderr %q, want %d, with only stdout on success and only "+
				"stderr on failure", tt.args, code, out.String(), errs.String(), tt.code)
		}
	}
}

func TestVersionIsPrinted(t *testing.T) {
	var out, errs bytes.Buffer
	code := run(t.Context(), []string{"version"}, &out, &errs)
	if code != exitOK || !strings.HasPrefix(out.String(), fmt.Sprintf("mrbench %s ", releaseVersion)) {
		t.Errorf("mrbench version: exit code %d, output %s%s, want exitOK and prefix 'mrbench %s'",
			code, out.String(), errs.String(), releaseVersion)
	}
}

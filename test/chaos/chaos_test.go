package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/test/testkit"
)

// This test runs small versions of two chaos scenarios on real processes. One cuts and corrupts a
// snapshot stream, and the other briefly floods a node with requests.
func TestSmallScenariosLoseNoRecords(t *testing.T) {
	testkit.SkipUnlessLong(t, "builds five programs and floods real processes")
	bin := t.TempDir()
	for cgo, what := range [][]string{
		{"../../cmd/mrctl", "../../cmd/mrbench", "./flood"},
		append(buildFlags, "../../cmd/multiraftd"),
	} {
		build := exec.CommandContext(t.Context(), "go", append([]string{"build", "-o", bin + "/"}, what...)...)
		// Enable cgo only for the second build (multiraftd), because the race detector needs it.
		build.Env = append(os.Environ(), fmt.Sprint("CGO_ENABLED=", cgo))
		if out, err := build.CombinedOutput(); err != nil {
			t.Fatalf("go build failed: %v\n%s", err, out)
		}
	}

	t.Setenv("GORACE", "halt_on_error=1")
	t.Setenv("TMPDIR", t.TempDir())
	ctx, cancel := context.WithTimeout(t.Context(), 4*time.Minute)
	defer cancel()

	chosen, err := selectScenarios([]string{"snapshot", "strangers"})
	if err != nil {
		t.Fatal(err)
	}

	if err := run(ctx,
		options{
			binDir:            bin,
			useSmallWorkloads: true,
			partitions:        3,
			floodDuration:     100 * time.Millisecond,
			floodKinds:        []string{"headers", "garbage", "refused-frames"},
		}, chosen); err != nil {
		t.Fatal(err)
	}
}

func TestSelectScenariosRejectsUnknown(t *testing.T) {
	if _, err := selectScenarios([]string{"rolling", "stones"}); err == nil ||
		!strings.Contains(err.Error(), "stones") {
		t.Errorf("selectScenarios(rolling, stones) = %v, want an error that names stones", err)
	}
	if all, err := selectScenarios(nil); err != nil || len(all) != len(scenarios) {
		t.Errorf("selectScenarios(nil) = %d scenarios, %v, want all %d", len(all), err, len(scenarios))
	}
}

func TestOptionsRejectInvalidValues(t *testing.T) {
	good := options{
		partitions:               1,
		rollingRestartsPerSignal: 1,
		nodeKillRounds:           1,
		faultCount:               1,
		raftGroupCount:           1,
		growPartitions:           1,
		idleMeasurementDuration:  1,
		floodDuration:            1,
		coldDuration:             1,
		spaceDuration:            1,
		steadyDuration:           1,
		floodKinds:               floodKinds,
	}

	if err := good.validate(); err != nil {
		t.Fatal(err)
	}

	other, none := good, good
	other.floodKinds = []string{"pings", "frogs"}
	none.raftGroupCount = 0
	if err := other.validate(); err == nil || !strings.Contains(err.Error(), `"frogs"`) {
		t.Errorf("validate() with the unknown flood kind frogs = %v, want an error that names it", err)
	}
	if err := none.validate(); err == nil {
		t.Error("validate() with 0 Raft groups succeeded, want an error")
	}
}

func TestExtractCommandsFromSuggestedFix(t *testing.T) {
	for try, want := range map[string][]string{
		"restart node 2. If it fails again, replace it: " +
			"mrctl partition move t 0 --to 1,2 --fewer-copies && mrctl partition move t 0 --to 1,2,3": {
			"mrctl partition move t 0 --to 1,2 --fewer-copies && mrctl partition move t 0 --to 1,2,3"},
		"If that is lost: mrctl node remove 3 --force, " +
			"then multiraftd start --data-dir NEW_DIR --join 127.0.0.1:7071": {
			"mrctl node remove 3 --force", "multiraftd start --data-dir NEW_DIR --join 127.0.0.1:7071"},
		"multiraftd start --join a:1, or mrctl node drain 3 --cancel": {"multiraftd start --join a:1",
			"mrctl node drain 3 --cancel"},
		"keep less: mrctl topic alter NAME, mrctl topic delete NAME": {"mrctl topic alter NAME",
			"mrctl topic delete NAME"},
		"wait": nil,
	} {
		if got := commandsInSuggestedFix(try); !reflect.DeepEqual(got, want) {
			t.Errorf("commandsInSuggestedFix(%q) = %q, want %q", try, got, want)
		}
	}
}

func TestVerifyLinesDetectsBadRecords(t *testing.T) {
	read := func(numbers ...int) *bytes.Buffer {
		b := new(bytes.Buffer)
		for _, n := range numbers {
			b.WriteString(strings.TrimLeft(string(numberedLine(n)[:10]), "0") + "\t\t" + string(numberedLine(n)) + "\n")
		}
		return b
	}

	if first, got, err := verifyNumberedLines(read(7, 8, 9)); first != 7 || got != 3 || err != nil {
		t.Errorf("verifyNumberedLines(lines 7 to 9) = %d, %d, %v, want 7, 3, nil", first, got, err)
	}

	changed := read(7, 8)
	changed.Bytes()[changed.Len()-20] ^= 4
	for name, r := range map[string]*bytes.Buffer{"missing": read(7, 9), "doubled": read(7, 7), "changed": changed} {
		if _, _, err := verifyNumberedLines(r); err == nil {
			t.Errorf("verifyNumberedLines succeeded with a %s line, want an error", name)
		}
	}
}

func TestProcReportsCPUAndMemory(t *testing.T) {
	if d, err := cpuTime(os.Getpid()); err != nil || d < 0 {
		t.Errorf("cpuTime(this process) = %v, %v, want a non-negative duration", d, err)
	}
	if n, err := residentBytes(os.Getpid()); err != nil || n < 1<<20 {
		t.Errorf("residentBytes(this process) = %d, %v, want at least 1 MiB", n, err)
	}
}

func TestStallsAttributedToRestartPhase(t *testing.T) {
	at := time.Unix(1000, 0)
	after := func(ms int) time.Time { return at.Add(time.Duration(ms) * time.Millisecond) }
	restarts := []restartTimestamps{
		{signaled: after(1000), started: after(2000), healthy: after(2500)},
		{signaled: after(3500), started: after(4500), healthy: after(5000)},
	}
	w := findLongestStallByPhase([]appendStall{
		{Millis: 90, At: after(100)}, {Millis: 30, At: after(2600)}, // outside any restart
		// These stalls overlap a shutdown. The second one also overlaps a startup.
		{Millis: 40, At: after(980)}, {Millis: 50, At: after(4490)},
		{Millis: 60, At: after(2400)}, {Millis: 70, At: after(4800)}, // during a startup
	}, restarts)

	want := (longestStallByPhase{
		shutdown:    50 * time.Millisecond,
		startup:     70 * time.Millisecond,
		steadyState: 90 * time.Millisecond,
	})
	if w != want {
		t.Errorf("findLongestStallByPhase = %v, want %v", w, want)
	}
}

func TestMedianOfEvenCount(t *testing.T) {
	m := medianMillis([]time.Duration{
		4 * time.Millisecond, 100 * time.Millisecond, 2 * time.Millisecond, time.Millisecond,
	})
	if m != 3 {
		t.Errorf("medianMillis(4ms, 100ms, 2ms, 1ms) = %v, want 3", m)
	}
}

func TestIsBalancedAllowsTenPercent(t *testing.T) {
	for _, c := range []struct {
		counts []int
		want   bool
	}{
		{[]int{90, 100, 110}, true},
		{[]int{89, 105, 106}, false},
		{[]int{94, 95, 111}, false},
		{[]int{2, 3, 3}, true},
		{[]int{2, 3, 4}, false},
		{[]int{0, 0}, false},
	} {
		if got := isBalanced(c.counts); got != c.want {
			t.Errorf("isBalanced(%v) = %t, want %t", c.counts, got, c.want)
		}
	}
}

func TestFormatLatencyFiltersByPeriod(t *testing.T) {
	var p pacedProducer
	at := func(second int) time.Time { return time.Unix(int64(second), 0) }
	for i := range 300 {
		p.samples = append(p.samples, latencySample{at(i), time.Duration(i) * time.Millisecond})
	}
	if got, want := p.formatLatency(at(1), at(201)), "p50 100.0 ms, p99 198.0 ms, max 200 ms"; got != want {
		t.Errorf("formatLatency = %q, want %q", got, want)
	}
}

package examples

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
	"github.com/multiraftd/multiraftd/test/testkit/manual"
)

// tuningRecordCount is the number of records that each run in docs/tuning.md produces.
const tuningRecordCount = 1000

var measurementPattern = regexp.MustCompile(`(?m)^batches: (\d+), bytes: (\d+),`)

// TestTuningStepsShowTheEffect runs the commands of docs/tuning.md, and checks the effects of batching
// and compression that the page describes.
func TestTuningStepsShowTheEffect(t *testing.T) {
	w := newWorkspace(t)
	base, err := localcluster.FreePorts(portCount)
	testkit.Must(t, err)

	steps := strings.Join(manual.Page(readFile(t, "docs/tuning.md")).Blocks(t, "Comparing settings", "sh", 4), "")
	steps = movePorts(t, steps, base)
	steps = strings.Replace(steps, "multiraftd dev", fmt.Sprint("multiraftd dev --base-port ", base), 1)
	setup := fmt.Sprintf("set -e\nexport PATH=%q:$PATH TMPDIR=$PWD MULTIRAFT_ADDR=127.0.0.1:%d\n", w.binDir, base+1)
	out := runScript(t, w.dir, setup+steps)

	type measurement struct{ batches, bytes int }
	var runs []measurement
	for _, match := range measurementPattern.FindAllStringSubmatch(out, -1) {
		batches, err := strconv.Atoi(match[1])
		testkit.Must(t, err)
		bytes, err := strconv.Atoi(match[2])
		testkit.Must(t, err)
		runs = append(runs, measurement{batches, bytes})
	}
	if len(runs) != 3 {
		t.Fatalf("the commands printed %d measurements, want 3:\n%s", len(runs), out)
	}

	// The bounds leave room for retries, and for a batch that a slow machine sends before it is full.
	single, batched, compressed := runs[0], runs[1], runs[2]
	if single.batches < tuningRecordCount || batched.batches > tuningRecordCount/10 {
		t.Errorf("got %d batches without batching and %d with it, want one per record and only a few",
			single.batches, batched.batches)
	}
	if batched.bytes >= single.bytes || compressed.bytes > batched.bytes/2 {
		t.Errorf("got %d bytes without batching, %d with it and %d with compression, want each step to save bytes",
			single.bytes, batched.bytes, compressed.bytes)
	}
}

package speed

import (
	"strings"
	"testing"

	"github.com/google/pprof/profile"
)

const module = "github.com/multiraftd/multiraftd/"

func TestFindStage(t *testing.T) {
	for _, test := range []struct {
		stack []string // from the leaf to the root
		want  string
	}{
		{[]string{"raftcore/store/engine.(*indexWriter).enqueueFrame", "actors.(*LogWriter).Receive"}, logWriterStage},
		{[]string{"runtime.gcAssistAlloc", "actors.(*LogWriter).Receive"}, "Go's garbage collector"},
		{[]string{"raftcore/store/engine.(*indexWriter).runJob"}, "index updates"},
		{[]string{"raftcore/store/disk.(*pebbleKV).runWriterLoop"}, "index updates"},
		{[]string{"actors.(*Responder).Receive", "node/internal/workers.(*Pool).runWorker"}, "responses"},
		{[]string{"actors.(*Replica).Receive", "node/internal/workers.(*Pool).runWorker"}, ""},

		// These are the stacks of release 0.5.0.
		{[]string{"raftcore/store.(*pebbleKV).runWriterLoop"}, logWriterStage},
		{[]string{"raftcore/store.(*indexBuffer).applyBufferedOps", "actors.(*Replica).Receive"}, logWriterStage},
	} {
		if got := findStage(module + strings.Join(test.stack, "\n"+module)); got != test.want {
			t.Errorf("findStage(%q) = %q, want %q", test.stack, got, test.want)
		}
	}
}

// Each sample's function is inlined, so it is the second line of its location.
func newProfile(nanosByFunction map[string]int64) *profile.Profile {
	p := &profile.Profile{SampleType: []*profile.ValueType{{Type: "samples"}, {Type: "cpu"}}}
	for function, nanos := range nanosByFunction {
		lines := []profile.Line{
			{Function: &profile.Function{Name: "runtime.memmove"}},
			{Function: &profile.Function{Name: module + function}},
		}
		p.Sample = append(p.Sample,
			&profile.Sample{Value: []int64{1, nanos}, Location: []*profile.Location{{Line: lines}}})
	}
	return p
}

// The ceiling follows from the busiest goroutine of a serial stage, which need not be the log writer.
func TestStageTimesCeiling(t *testing.T) {
	times := stageTimes{}
	err := times.addProfile(newProfile(map[string]int64{
		"actors.(*LogWriter).Receive":  3e6,
		"transport.(*peer).sendFrames": 8e6,
		"actors.(*Replica).Receive":    29e6,
	}))
	if err != nil {
		t.Fatal(err)
	}

	var r result
	if err := times.addRows(&r, "", 1000, 1024); err != nil {
		t.Fatal(err)
	}

	for row, want := range map[string]float64{
		"whole node, µs per batch":          40,
		"log writer, µs per batch":          3,
		"encoding for a peer, µs per batch": 4,
		"ceiling, MB/s (estimated)":         256,
		"useful cores (estimated)":          10,
	} {
		if got := r.get(row); got != want {
			t.Errorf("get(%q) = %v, want %v", row, got, want)
		}
	}
}

func TestStageTimesRequireLogWriter(t *testing.T) {
	err := stageTimes{"router": 1e6}.addRows(new(result), "", 1000, 1024)
	if err == nil || !strings.Contains(err.Error(), logWriterStage) {
		t.Errorf("addRows() = %v, want an error about the log writer", err)
	}
}

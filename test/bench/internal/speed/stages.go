package speed

import (
	"fmt"
	"slices"
	"strings"

	"github.com/google/pprof/profile"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

const (
	logWriterStage = "log writer"
	peersPerNode   = harness.ServerCount - 1
)

// stage is a part of a node's work.
type stage struct {
	name string
	// goroutines is the number of goroutines that share the work. It is 0 if the stage can use all cores.
	goroutines int
	// functions holds substrings of function names. A stack belongs to the first stage that matches.
	functions []string
}

var stages = []stage{
	{"Go's garbage collector", 0, []string{
		"runtime.gcBgMarkWorker", "runtime.gcAssistAlloc", "runtime.bgsweep", "runtime.bgscavenge",
	}},
	// The log writer of release 0.5.0 waits while other goroutines apply index updates, so their time
	// counts as its own. Only that release has these two types in package store.
	{logWriterStage, 1, []string{
		"actors.(*LogWriter).", "/store.(*indexBuffer).apply", "/store.(*pebbleKV).runWriterLoop",
	}},
	{"index updates", 1, []string{"engine.(*indexWriter).", "disk.(*pebbleKV).runWriterLoop"}},
	{"responses", 1, []string{"actors.(*Responder)."}},
	{"router", 1, []string{".(*Router).Receive"}},
	{"encoding for a peer", peersPerNode, []string{"transport.(*peer).sendFrames"}},
	{"socket writes to a peer", peersPerNode, []string{".(*loopyWriter).run"}},
	{"socket reads from a peer", peersPerNode, []string{".(*http2Server).HandleStreams", ".(*http2Client).reader"}},
	{"decoding for a peer", peersPerNode, []string{"transport.(*inboundStream).readFrames"}},
	{"Pebble flush", 1, []string{".(*DB).flush"}},
	{"Pebble compaction", 2, []string{".(*DB).compact"}},
}

// stageTimes holds CPU time in nanoseconds by stage name. The key "" holds the time outside all stages.
type stageTimes map[string]float64

func (t stageTimes) addProfile(p *profile.Profile) error {
	cpu, err := p.SampleIndexByName("cpu")
	if err != nil {
		return err
	}

	for _, sample := range p.Sample {
		var stack []string
		for _, location := range sample.Location {
			for _, line := range location.Line { // Inlined functions share a location.
				stack = append(stack, line.Function.Name)
			}
		}
		t[findStage(strings.Join(stack, "\n"))] += float64(sample.Value[cpu])
	}
	return nil
}

func findStage(stack string) (name string) {
	for _, s := range stages {
		if slices.ContainsFunc(s.functions, func(f string) bool { return strings.Contains(stack, f) }) {
			return s.name
		}
	}
	return ""
}

// addRows adds each serial stage's CPU time per batch and goroutine, and the ceiling that the busiest
// stage sets. storedBatches includes the replicas.
func (t stageTimes) addRows(r *result, prefix string, storedBatches, batchBytes int) error {
	if t[logWriterStage] == 0 {
		return fmt.Errorf("no CPU sample matches the stage %q; update its function names in stages.go", logWriterStage)
	}

	microsPerBatch := func(nanos float64) float64 { return nanos / 1000 / float64(storedBatches) }
	var total, busiest float64
	for _, nanos := range t { // The order of a sum does not matter.
		total += microsPerBatch(nanos)
	}
	r.add(prefix+"whole node, µs per batch", total)

	for _, s := range stages {
		if s.goroutines > 0 {
			micros := microsPerBatch(t[s.name]) / float64(s.goroutines)
			r.add(prefix+s.name+", µs per batch", micros)
			busiest = max(busiest, micros)
		}
	}

	r.add(prefix+"ceiling, MB/s (estimated)", float64(batchBytes)/busiest)
	r.add(prefix+"useful cores (estimated)", total/busiest)
	return nil
}

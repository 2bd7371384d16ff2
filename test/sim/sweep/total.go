package sweep

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/cespare/xxhash/v2"
)

// Result is what a run tells.
type Result struct {
	Seed      uint64
	Trace     uint64
	Simulated time.Duration
	Acked     uint64
	Fired     []uint64      // by fault kind
	Calm      time.Duration // until everything pending had ended
	Windows   int           // searched by porcupine
	Truncated uint64        // log starts that moved
	Quiet     uint64        // times that a replica went quiet
	Violation string        `json:",omitempty"`
}

// Total adds up what runs tell.
type Total struct {
	seeds     uint64
	from      uint64 // the first of them
	simulated time.Duration
	acked     uint64
	faults    []string // names, by fault kind
	fired     []uint64 // by fault kind
	calmMax   time.Duration
	windows   uint64
	truncated uint64 // log starts seen to move
	quiet     uint64 // times that a replica went quiet
	traces    uint64 // what happened in all of them; in any order the same
	failed    []Result
}

// NewTotal returns an empty Total for the seeds and fault kinds of o.
func NewTotal(o Options) *Total {
	return &Total{from: o.From, faults: o.FaultNames, fired: make([]uint64, len(o.FaultNames))}
}

// Add counts the result of one seed.
func (t *Total) Add(r Result) {
	t.seeds++
	t.simulated += r.Simulated
	t.acked += r.Acked
	for k, n := range r.Fired {
		t.fired[k] += n
	}
	t.calmMax = max(t.calmMax, r.Calm)
	t.windows += uint64(r.Windows)
	t.truncated += r.Truncated
	t.quiet += r.Quiet
	t.traces += xxhash.Sum64(binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, r.Seed), r.Trace))
	if r.Violation != "" {
		t.failed = append(t.failed, r)
	}
}

// Print says what was done. Its last line is the summary; that of a failed run is Err's.
func (t *Total) Print(out io.Writer, took time.Duration) {
	for k, n := range t.fired {
		fmt.Fprintf(out, "%10d %s\n", n, t.faults[k])
	}
	fmt.Fprintf(out, "everything pending ended at most %v after a quorum had healed; porcupine searched %d windows; logs were cut %d times; replicas went quiet %d times\n", t.calmMax, t.windows, t.truncated, t.quiet)
	faults := uint64(0)
	for _, n := range t.fired {
		faults += n
	}
	fmt.Fprintf(out, "%d seeds from %d in %v (%.1f per s), %.2f simulated hours, %d records acknowledged, %d faults fired; traces %016x\n",
		t.seeds, t.from, took.Round(time.Millisecond), float64(t.seeds)/took.Seconds(), t.simulated.Hours(), t.acked, faults, t.traces)
}

// Err returns an error if a seed failed or if no record was acknowledged.
func (t *Total) Err() error {
	if len(t.failed) == 0 {
		if t.acked == 0 {
			return errors.New("no record was acknowledged: this tested nothing")
		}
		return nil
	}
	first := t.failed[0]
	return fmt.Errorf("%d of %d seeds failed; seed %d (make sim SEED=%d V=1) %s", len(t.failed), t.seeds, first.Seed, first.Seed, first.Violation)
}

// neverFired lists the faults that did not take effect.
func (t *Total) neverFired() (quiet []string) {
	for k, n := range t.fired {
		if n == 0 {
			quiet = append(quiet, t.faults[k])
		}
	}
	return quiet
}

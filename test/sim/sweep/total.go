package sweep

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/cespare/xxhash/v2"
)

// Result is the outcome of one seed.
type Result struct {
	Seed          uint64
	TraceHash     uint64        `json:"Trace"`
	SimulatedTime time.Duration `json:"Simulated"`
	AckedRecords  uint64        `json:"Acked"`
	// FaultCounts is the number of injected faults, indexed by fault kind.
	FaultCounts []uint64 `json:"Fired"`
	// RecoveryTime is how long pending requests took to finish after a quorum was restored.
	RecoveryTime time.Duration `json:"Calm"`
	// Time windows that the linearizability checker searched.
	PorcupineWindows int    `json:"Windows"`
	LogTruncations   uint64 `json:"Truncated"`
	// Number of times a replica went idle and stopped heartbeats.
	QuiesceCount uint64 `json:"Quiet"`
	Violation    string `json:",omitempty"`

	timedOut bool // the violation is that the seed exceeded its wall-clock limit
}

// ResultTotals accumulates the results of many seeds.
type ResultTotals struct {
	seedCount          uint64
	firstSeed          uint64
	scenarioFlag       string
	simulatedTime      time.Duration
	ackedRecords       uint64
	faultNames         []string // indexed by fault kind
	faultCounts        []uint64 // indexed by fault kind
	recoveryTimeMax    time.Duration
	porcupineWindows   uint64
	logTruncationCount uint64
	quiesceCount       uint64 // times that a replica quiesced
	// combinedTraceHash combines the hashes of all seeds' event traces. It does not depend on the
	// order in which the seeds finish.
	combinedTraceHash uint64
	failedResults     []Result
}

// NewResultTotals returns an empty ResultTotals for the seeds and fault kinds of o.
func NewResultTotals(o Options) *ResultTotals {
	return &ResultTotals{
		firstSeed:    o.FirstSeed,
		scenarioFlag: o.scenarioFlag(),
		faultNames:   o.FaultNames,
		faultCounts:  make([]uint64, len(o.FaultNames)),
	}
}

// Add counts the result of one seed.
func (t *ResultTotals) Add(r Result) {
	t.seedCount++
	t.simulatedTime += r.SimulatedTime
	t.ackedRecords += r.AckedRecords
	for k, n := range r.FaultCounts {
		t.faultCounts[k] += n
	}

	t.recoveryTimeMax = max(t.recoveryTimeMax, r.RecoveryTime)
	t.porcupineWindows += uint64(r.PorcupineWindows)
	t.logTruncationCount += r.LogTruncations
	t.quiesceCount += r.QuiesceCount
	t.combinedTraceHash += xxhash.Sum64(binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, r.Seed),
		r.TraceHash))
	if r.Violation != "" {
		t.failedResults = append(t.failedResults, r)
	}
}

// Print writes the fault counts and then a summary line. After a failed run, the caller prints Err
// as the last line.
func (t *ResultTotals) Print(out io.Writer, took time.Duration) {
	for k, n := range t.faultCounts {
		fmt.Fprintf(out, "%10d %s\n", n, t.faultNames[k])
	}

	fmt.Fprintf(out, "everything pending ended at most %v after a quorum had healed; porcupine searched %d windows; "+
		"logs were cut %d times; replicas went quiet %d times\n",
		t.recoveryTimeMax, t.porcupineWindows, t.logTruncationCount, t.quiesceCount)
	faults := uint64(0)
	for _, n := range t.faultCounts {
		faults += n
	}

	fmt.Fprintf(out, "%d seeds from %d in %v (%.1f per s), %.2f simulated hours, %d records acknowledged, "+
		"%d faults fired; traces %016x\n",
		t.seedCount, t.firstSeed, took.Round(time.Millisecond), float64(t.seedCount)/took.Seconds(),
		t.simulatedTime.Hours(), t.ackedRecords, faults, t.combinedTraceHash)
}

// Err returns an error if a seed failed or if no record was acknowledged.
func (t *ResultTotals) Err() error {
	if len(t.failedResults) == 0 {
		if t.ackedRecords == 0 {
			return errors.New("no record was acknowledged: this tested nothing")
		}
		return nil
	}

	args := ""
	if t.scenarioFlag != "" {
		args = " ARGS=" + t.scenarioFlag
	}

	first := t.failedResults[0]
	return fmt.Errorf("%d of %d seeds failed; seed %d (make sim SEED=%d V=1%s) %s",
		len(t.failedResults), t.seedCount, first.Seed, first.Seed, args, first.Violation)
}

// faultsNeverInjected returns the names of the fault kinds that no seed injected.
func (t *ResultTotals) faultsNeverInjected() (names []string) {
	for k, n := range t.faultCounts {
		if n == 0 {
			names = append(names, t.faultNames[k])
		}
	}
	return names
}

package load

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"
)

const progressInterval = 5 * time.Second

// errLoadFinished is the cancellation cause when the benchmark ends normally, because its duration
// has elapsed or its input has reached EOF.
var errLoadFinished = errors.New("the benchmark has ended: its duration has elapsed or standard input was closed")

// Config describes a benchmark workload. Partitions, Clients and InFlightRecordsMax are required.
type Config struct {
	Partitions         int
	Clients            int // at most ClientsMax
	InFlightRecordsMax int // maximum records in flight across all clients; at least Clients
	// TotalRecords is the number of records to append. If it is 0, the clients append until Run
	// stops them, either after its duration or at the end of its input.
	TotalRecords     uint64
	RecordsPerSecond float64 // target rate across all clients; 0 means no rate limit
	// BatchBytes is the maximum number of bytes that a client sends to one partition before it
	// switches to the next partition.
	BatchBytes int
	Linger     time.Duration // longest time before a client switches partitions; 0 means no limit
}

// Load is the workload of one benchmark run. It has one Generator per simulated client.
type Load struct {
	generators   []*Generator
	stallTracker *stallTracker
	startedAt    time.Time
	stop         context.CancelCauseFunc // ends the run; only the first cause is kept
}

// Result holds the totals of a finished benchmark run.
type Result struct {
	AckedRecords, AckedBatches, FailedRecords uint64
	Elapsed, MaxScheduleLag                   time.Duration
	Stalls                                    *StallReport
	// Err is the error that ended the run early. If the run ended normally, Err is the error of the
	// first failed record, or nil.
	Err              error
	latencyHistogram *histogram
}

// New creates a Load with one Generator per client. The caller passes one Producer per client to
// Run.
func New(c Config, p *Payload) *Load {
	l := &Load{stallTracker: newStallTracker(c.Partitions)}
	for id := range c.Clients {
		l.generators = append(l.generators, l.newGenerator(c, id, p))
	}
	return l
}

// Clients returns the Generator of each simulated client, indexed by client ID. A client's Producer
// must report the results of its appends to that Generator.
func (l *Load) Clients() []*Generator { return l.generators }

// newGenerator creates the Generator for client id. Each client gets an equal share of the total
// records, the target rate and the in-flight limit. The Generator must not be used before
// l.startedAt is set.
func (l *Load) newGenerator(c Config, id int, p *Payload) *Generator {
	g := &Generator{
		id:               id,
		payload:          p,
		partitionCount:   c.Partitions,
		currentPartition: id * c.Partitions / c.Clients,
		batchBytes:       c.BatchBytes,
		linger:           c.Linger,
		timeSinceStart:   func() time.Duration { return time.Since(l.startedAt) },
		onFailure:        func(err error) { l.stop(err) },
		inFlight:         newInFlightWindow(c.InFlightRecordsMax/c.Clients, c.Partitions),
		stallTracker:     l.stallTracker,
		latencyHistogram: newHistogram(),
	}

	if c.RecordsPerSecond > 0 {
		g.recordIntervalNanos = float64(time.Second) * float64(c.Clients) / c.RecordsPerSecond
		g.startDelay = time.Duration(g.recordIntervalNanos * float64(id) / float64(c.Clients))
	}

	if c.TotalRecords > 0 {
		g.recordLimit = c.TotalRecords / uint64(c.Clients)
		if uint64(id) < c.TotalRecords%uint64(c.Clients) {
			g.recordLimit++
		}
	}

	return g
}

// Run runs the benchmark. Each simulated client appends records through its own element of
// producers. The clients stop when any of these happens:
//
//   - ctx is done, or duration has elapsed.
//   - input reaches EOF.
//   - All records have been appended, or an append fails.
//
// Run then closes the producers, which waits for the result of every record.
func (l *Load) Run(
	ctx context.Context, producers []Producer, duration time.Duration, input io.Reader, progress io.Writer,
) *Result {
	ctx, l.stop = context.WithCancelCause(ctx)
	defer l.stop(nil)

	if duration > 0 {
		timer := time.AfterFunc(duration, func() { l.stop(errLoadFinished) })
		defer timer.Stop()
	}

	if input != nil {
		// Stop the benchmark when input reaches EOF. Run does not wait for this goroutine, which
		// may stay blocked in the read until the process exits.
		go func() {
			// Discard the input; a read error stops the benchmark, as EOF does.
			_, _ = io.Copy(io.Discard, input)
			l.stop(errLoadFinished)
		}()
	}

	l.startedAt = time.Now()
	var wg, printing sync.WaitGroup
	over := make(chan struct{})
	printing.Go(func() { l.printProgress(over, progress) })

	for i, g := range l.generators {
		if g.recordLimit > 0 || duration > 0 || input != nil {
			wg.Go(func() { g.run(ctx, producers[i]) })
		}
	}

	wg.Wait()
	close(over)
	printing.Wait()
	res := l.collectResult()
	if cause := context.Cause(ctx); cause != nil && !errors.Is(cause, errLoadFinished) {
		res.Err = cause
	}
	return res
}

func (l *Load) collectResult() *Result {
	r := &Result{latencyHistogram: newHistogram(), Stalls: l.stallTracker.report(l.startedAt)}
	for _, g := range l.generators {
		r.AckedRecords += g.ackedRecordCount.Load()
		r.AckedBatches += g.ackedBatchCount
		r.FailedRecords += g.failedSequences.count()
		r.Err = cmp.Or(r.Err, g.firstErr)
		r.latencyHistogram.merge(g.latencyHistogram)
		r.Elapsed = max(r.Elapsed, g.lastAckAt)
		r.MaxScheduleLag = max(r.MaxScheduleLag, g.maxScheduleLag)
	}
	return r
}

// ClientOutcomes returns the results of each client's records. Call it after Run.
func (l *Load) ClientOutcomes() []ClientOutcome {
	outcomes := make([]ClientOutcome, len(l.generators))
	for i, g := range l.generators {
		outcomes[i] = ClientOutcome{
			ClientID:        g.id,
			AppendedRecords: g.appendedRecordCount,
			FailedSequences: g.failedSequences,
		}
	}
	return outcomes
}

// printProgress prints the acknowledged total and the current rate every progressInterval.
func (l *Load) printProgress(done <-chan struct{}, w io.Writer) {
	tick := time.NewTicker(progressInterval)
	defer tick.Stop()

	before := uint64(0)
	for {
		select {
		case <-done:
			return
		case <-tick.C:
		}

		n := uint64(0)
		for _, g := range l.generators {
			n += g.ackedRecordCount.Load()
		}

		fmt.Fprintf(w, "%d records acknowledged, %.0f/s\n", n, float64(n-before)/progressInterval.Seconds())
		before = n
	}
}

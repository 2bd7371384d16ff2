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

// errLoadFinished is the cancellation cause when a load reaches its duration or the end of its
// input.
var errLoadFinished = errors.New("the benchmark has ended: its duration has elapsed or standard input was closed")

// Config describes a load. Partitions, Clients and Window are required.
type Config struct {
	Partitions int
	Clients    int // at most ClientsMax
	Window     int // maximum records in flight across all clients; at least Clients
	// Total records to append; 0 means until Run's duration elapses or its input ends.
	Records uint64
	Rate    float64 // total records per second; 0 means no rate limit
	// Most bytes that a client sends to one partition before switching to the next.
	BatchBytes int
	Linger     time.Duration // longest time before a client switches partitions; 0 means no limit
}

// Load holds all clients of one benchmark run.
type Load struct {
	generators []*Generator
	stalls     *stallTracker
	startedAt  time.Time
	stop       context.CancelCauseFunc // ends the run; only the first cause is kept
}

// Result holds the totals of a finished load.
type Result struct {
	Acknowledged, Batches, Errors uint64
	Elapsed, Behind               time.Duration
	Stops                         *StallReport
	// The error that ended the load early, or else the first error of a failed record.
	Err     error
	latency *histogram
}

// New creates a load with one Generator per client. The caller passes one Producer per client to
// Run.
func New(c Config, p *Payload) *Load {
	l := &Load{stalls: newStallTracker(c.Partitions)}
	for id := range c.Clients {
		l.generators = append(l.generators, l.newGenerator(c, id, p))
	}
	return l
}

// Clients returns the generators, indexed by client ID. Each producer reports results to its
// generator.
func (l *Load) Clients() []*Generator { return l.generators }

// newGenerator creates client id with its share of the records, rate and window. The generator must
// not be used before l.started is set.
func (l *Load) newGenerator(c Config, id int, p *Payload) *Generator {
	g := &Generator{id: id, payload: p, partitions: c.Partitions, partition: id * c.Partitions / c.Clients, batchBytes: c.BatchBytes, linger: c.Linger,
		sinceStart: func() time.Duration { return time.Since(l.startedAt) }, onFailure: func(err error) { l.stop(err) },
		window: newInFlightWindow(c.Window/c.Clients, c.Partitions), stalls: l.stalls, latency: newHistogram()}
	if c.Rate > 0 {
		g.intervalNanos = float64(time.Second) * float64(c.Clients) / c.Rate
		g.startDelay = time.Duration(g.intervalNanos * float64(id) / float64(c.Clients))
	}
	if c.Records > 0 {
		g.recordLimit = c.Records / uint64(c.Clients)
		if uint64(id) < c.Records%uint64(c.Clients) {
			g.recordLimit++
		}
	}
	return g
}

// Run appends records through producers, one per client. It stops when ctx is done, duration has
// elapsed, input reaches EOF, all records are appended or an append fails. It then closes the
// producers and so waits for the result of every record.
func (l *Load) Run(ctx context.Context, producers []Producer, duration time.Duration, input io.Reader, progress io.Writer) *Result {
	ctx, l.stop = context.WithCancelCause(ctx)
	defer l.stop(nil)
	if duration > 0 {
		timer := time.AfterFunc(duration, func() { l.stop(errLoadFinished) })
		defer timer.Stop()
	}
	if input != nil { // this goroutine ends at EOF or process exit
		go func() {
			_, _ = io.Copy(io.Discard, input) // a read error ends the load like EOF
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
	res := l.result()
	if cause := context.Cause(ctx); cause != nil && !errors.Is(cause, errLoadFinished) {
		res.Err = cause
	}
	return res
}

func (l *Load) result() *Result {
	r := &Result{latency: newHistogram(), Stops: l.stalls.report(l.startedAt)}
	for _, g := range l.generators {
		r.Acknowledged += g.ackedRecords.Load()
		r.Batches += g.ackedBatches
		r.Errors += g.failedSequences.count()
		r.Err = cmp.Or(r.Err, g.firstErr)
		r.latency.merge(g.latency)
		r.Elapsed = max(r.Elapsed, g.lastAckAt)
		r.Behind = max(r.Behind, g.maxScheduleLag)
	}
	return r
}

// Outcomes returns the results of each client's records. Call it after Run.
func (l *Load) Outcomes() []ClientOutcome {
	outcomes := make([]ClientOutcome, len(l.generators))
	for i, g := range l.generators {
		outcomes[i] = ClientOutcome{Client: g.id, Appended: g.appendedRecords, Refused: g.failedSequences}
	}
	return outcomes
}

// printProgress prints the acknowledged total and the current rate every progressInterval.
func (l *Load) printProgress(over <-chan struct{}, w io.Writer) {
	tick := time.NewTicker(progressInterval)
	defer tick.Stop()
	before := uint64(0)
	for {
		select {
		case <-over:
			return
		case <-tick.C:
		}
		n := uint64(0)
		for _, g := range l.generators {
			n += g.ackedRecords.Load()
		}
		fmt.Fprintf(w, "%d records acknowledged, %.0f/s\n", n, float64(n-before)/progressInterval.Seconds())
		before = n
	}
}

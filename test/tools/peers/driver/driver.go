package driver

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/signal"
	"runtime/debug"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/multiraftd/multiraftd/cmd/mrbench/load"
)

const (
	// gcPercent is the GOGC value of the load generator, the same as in the mrbench benchmark tool.
	// A high value uses more memory, but leaves more CPU for the servers.
	gcPercent = 400
	// linger is the longest time that a client appends to one partition before it moves to the
	// next. The value is the default of the mrbench benchmark tool.
	linger = 2 * time.Millisecond
)

// Options are the flags of a load program.
type Options struct {
	// Addrs are the servers' client addresses. If the system under test runs inside this process,
	// its nodes listen on these addresses.
	Addrs []string
	// Dir is an existing directory for the data of an in-process system.
	Dir string
	// Partitions is the number of partitions, which map to streams, Raft groups or key prefixes.
	Partitions int
	// Clients is the number of clients. InFlightMax is the number of records in flight across all
	// of them.
	Clients, InFlightMax int
	// ValueBytes is the size of a record's value, in bytes.
	ValueBytes int
	// BytesPerPartitionVisit is how many bytes a client appends to one partition before it moves to
	// the next. With 1, it moves on after every record.
	BytesPerPartitionVisit int
	// Duration of the load.
	Duration time.Duration
	// Timeout limits the wait for readiness and the wait for the last acknowledgments.
	Timeout time.Duration
}

// InFlightPerClient returns the maximum number of records in flight for one client.
func (o *Options) InFlightPerClient() int { return o.InFlightMax / o.Clients }

// System is a cluster that is ready for the load.
type System interface {
	// Producer returns the producer for one client. The producer reports each record's result to
	// generator.CompleteRecord, possibly from other goroutines.
	Producer(ctx context.Context, client int, generator *load.Generator) (load.Producer, error)
	// Close is called when all producers are closed.
	Close() error
}

// Main implements the main function of a load program. It prints one line of JSON, or exits with
// status 1.
func Main(open func(context.Context, Options) (System, error)) {
	debug.SetGCPercent(gcPercent)
	var o Options
	addrs := flag.String("addr", "", "addresses, separated by commas")
	flag.StringVar(&o.Dir, "dir", "", "data directory")
	flag.IntVar(&o.Partitions, "partitions", 1, "partitions")
	flag.IntVar(&o.Clients, "clients", 1, "clients")
	flag.IntVar(&o.InFlightMax, "window", 1, "records in flight, all clients together")
	flag.IntVar(&o.ValueBytes, "size", load.ValueHeaderBytes, "bytes of a record's value")
	flag.IntVar(&o.BytesPerPartitionVisit, "run-bytes", 256<<10,
		"bytes that a client appends to a partition before it takes the next one; as mrbench")
	flag.DurationVar(&o.Duration, "duration", 10*time.Second, "how long to append")
	flag.DurationVar(&o.Timeout, "timeout", time.Minute, "for all to be ready, and for the last acknowledgements")
	flag.Parse()
	o.Addrs = strings.Split(*addrs, ",")

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, o, open, os.Stdout)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func (o *Options) validate() error {
	if o.Partitions < 1 || o.Clients < 1 || o.Clients > load.ClientsMax || o.InFlightMax < o.Clients {
		return fmt.Errorf("want a partition, 1 to %d clients and a record in flight for each, not %d, %d and %d",
			load.ClientsMax, o.Partitions, o.Clients, o.InFlightMax)
	}
	if o.ValueBytes < load.ValueHeaderBytes {
		return fmt.Errorf("want -size %d at least, not %d", load.ValueHeaderBytes, o.ValueBytes)
	}
	return nil
}

func run(
	ctx context.Context, o Options, open func(context.Context, Options) (System, error), out io.Writer,
) (err error) {
	if err := o.validate(); err != nil {
		return err
	}

	ready, cancel := context.WithTimeout(ctx, o.Timeout)
	defer cancel()

	s, err := open(ready, o)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.Close()) }()

	l := load.New(load.Config{
		Partitions:         o.Partitions,
		Clients:            o.Clients,
		InFlightRecordsMax: o.InFlightMax,
		BatchBytes:         o.BytesPerPartitionVisit,
		Linger:             linger,
	},
		load.NewPayload(rand.Uint32(), o.ValueBytes))

	var producers []load.Producer
	for id, g := range l.Clients() {
		p, err := s.Producer(ready, id, g)
		if err != nil {
			return fmt.Errorf("client %d: %w", id, err)
		}
		producers = append(producers, p)
	}

	res := l.Run(ctx, producers, o.Duration, nil, os.Stderr)
	if res.Err != nil {
		return fmt.Errorf("after %d records: %w", res.AckedRecords, res.Err)
	}
	return json.NewEncoder(out).Encode(map[string]any{"append": res.Stats(o.ValueBytes)})
}

// InFlightRecords counts the records in flight.
type InFlightRecords struct{ records sync.WaitGroup }

// Add counts one more record as in flight. It must be called from the goroutine that calls Wait.
func (f *InFlightRecords) Add() { f.records.Add(1) }

// Done marks one record as completed.
func (f *InFlightRecords) Done() { f.records.Done() }

// Wait waits until no record is in flight, or fails after timeout.
func (f *InFlightRecords) Wait(timeout time.Duration) error {
	drained := make(chan struct{})
	go func() {
		f.records.Wait()
		close(drained)
	}()

	deadline := time.NewTimer(timeout)
	defer deadline.Stop()

	select {
	case <-drained:
		return nil
	case <-deadline.C:
		return fmt.Errorf("records not acknowledged %v after the end of the load", timeout)
	}
}

// RetryUntilSuccess calls f until it succeeds, or returns its last error when ctx ends.
func RetryUntilSuccess(ctx context.Context, f func() error) error {
	const retryInterval = 50 * time.Millisecond
	ticker := time.NewTicker(retryInterval)
	defer ticker.Stop()

	for {
		err := f()
		if err == nil {
			return nil
		}

		select {
		case <-ctx.Done():
			return fmt.Errorf("not ready: %w", err)
		case <-ticker.C:
		}
	}
}

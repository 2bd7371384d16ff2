package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"time"
)

const (
	sourceHostCount    = 20
	concurrentDialsMax = 100 // connections being set up at the same time
)

func main() {
	var n nodeProcess
	kafka := flag.String("kafka", "", "the node's Kafka addresses, used round-robin")
	flag.StringVar(&n.httpAddr, "http", "", "its HTTP address")
	flag.IntVar(&n.pid, "pid", 0, "its process")

	connections := flag.Int("connections", 10_000, "number of idle connections")
	groups := flag.Int("groups", 2_000, "how many have a member that sends heartbeats")
	over := flag.Duration("over", 30*time.Second, "how long each state is watched")
	flag.Parse()

	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	defer stop()

	if err := run(ctx, &n, strings.Split(*kafka, ","), *connections, *groups, *over); err != nil {
		fmt.Fprintln(os.Stderr, "idle:", err)
		os.Exit(1)
	}
}

// run measures the node three times: without clients, with idle connections, and with idle consumer
// groups too.
func run(
	ctx context.Context, n *nodeProcess, kafkaAddrs []string, connections, groups int, duration time.Duration,
) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	alone, err := n.measureResourceUsage(ctx, duration)
	if err != nil {
		return err
	}

	fmt.Printf("alone: %.1f MiB, %.3f cores\n", bytesToMiB(alone.memoryBytes), alone.cpuCores)
	open := make([]*kafkaConn, connections)
	began := time.Now()

	// Keep the connections referenced, or the garbage collector would close them.
	defer runtime.KeepAlive(open)

	if err := forEachConcurrently(connections, func(i int) (err error) {
		open[i], err = dial(ctx, sourceAddr(i), kafkaAddrs[i%len(kafkaAddrs)])
		return err
	}); err != nil {
		return err
	}

	if err := n.printResourceUsage(ctx, duration, &alone,
		fmt.Sprintf("%d connections, made in %v", connections, time.Since(began).Round(time.Millisecond)),
		connections); err != nil {
		return err
	}

	began = time.Now()
	if err := forEachConcurrently(groups, func(i int) error {
		c, err := dial(ctx, sourceAddr(i), kafkaAddrs[i%len(kafkaAddrs)])
		if err != nil {
			return err
		}

		m, err := c.joinGroup(fmt.Sprint("group-", i))
		if err == nil {
			go func() { cancel(m.sendHeartbeats(ctx)) }() // The goroutine exits when ctx is done.
		}
		return err
	}); err != nil {
		return err
	}

	return n.printResourceUsage(ctx, duration, &alone,
		fmt.Sprintf("%d groups, joined in %v", groups, time.Since(began).Round(time.Millisecond)), groups)
}

// printResourceUsage measures and prints the node's memory and CPU use. It also prints the memory
// cost per client: the growth since the previous measurement, divided by clientCount. The caller
// passes the previous measurement in *before, and the function replaces it with the new one.
func (n *nodeProcess) printResourceUsage(
	ctx context.Context, duration time.Duration, before *resourceUsage, label string, clientCount int,
) error {
	now, err := n.measureResourceUsage(ctx, duration)
	if err != nil {
		return fmt.Errorf("%w: %w", err, context.Cause(ctx))
	}
	fmt.Printf("with %s: %.1f MiB, %.3f cores; %.1f KiB each\n", label, bytesToMiB(now.memoryBytes), now.cpuCores,
		float64(now.memoryBytes-before.memoryBytes)/1024/float64(max(clientCount, 1)))
	*before = now
	return nil
}

// forEachConcurrently calls f for 0 to n-1 with bounded concurrency, and returns the first error.
func forEachConcurrently(n int, f func(i int) error) (err error) {
	var running sync.WaitGroup
	var failed sync.Once
	slots := make(chan struct{}, concurrentDialsMax)
	for i := range n {
		slots <- struct{}{}
		running.Go(func() {
			defer func() { <-slots }()
			if e := f(i); e != nil {
				failed.Do(func() { err = e })
			}
		})
	}

	running.Wait()
	return err
}

func sourceAddr(i int) string { return fmt.Sprintf("127.0.0.%d", 2+i%sourceHostCount) }

func bytesToMiB(bytes int) float64 { return float64(bytes) / (1 << 20) }

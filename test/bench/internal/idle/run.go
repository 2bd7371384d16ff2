package idle

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"sync"
	"time"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
)

const (
	sourceHostCount    = 20
	concurrentDialsMax = 100 // connections being set up at the same time
)

// Run runs the benchmark with the given command-line arguments.
func Run(ctx context.Context, args []string) error {
	config := localcluster.Config{Nodes: 1}
	f := harness.NewFlags("idle", &config.Bin)
	connections := f.Int("connections", 10_000, "number of idle connections")
	groups := f.Int("groups", 2_000, "how many have a member that sends heartbeats")
	over := f.Duration("over", 30*time.Second, "how long each state is watched")
	if err := f.Parse(args); err != nil {
		return err
	}
	if min(*connections, *groups) < 0 || *over <= 0 {
		return errors.New("-connections and -groups must not be negative, and -over must be positive")
	}

	port, err := localcluster.FreePorts(2)
	if err != nil {
		return err
	}

	addrs := []string{fmt.Sprint("127.0.0.1:", port), fmt.Sprint("127.0.0.1:", port+1)}
	config.Flags = []string{"--kafka-addr", strings.Join(addrs, ","), "--client-connections-max", "10000"}
	return harness.WithNodes(ctx, config, func(c *localcluster.Cluster) error {
		return run(ctx, &nodeProcess{pid: c.PID(1), httpAddr: c.HTTPAddr(1)}, addrs, *connections, *groups, *over)
	})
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

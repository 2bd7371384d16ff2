package distant

import (
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"time"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
	"github.com/multiraftd/multiraftd/test/testkit/netns"
)

const (
	topic               = "t"
	basePort, kafkaPort = 7000, 9092
	randomBytesPerLine  = 750
	ratioMin            = 0.7
)

type options struct {
	binDir            string
	rounds, megabytes int
	roundTrip         time.Duration
}

// Run runs the benchmark.
func Run(ctx context.Context, args []string) (err error) {
	var o options
	f := harness.NewFlags("distant", &o.binDir)
	f.Rounds(&o.rounds, 5, "rounds for each client")
	f.IntVar(&o.megabytes, "megabytes", 100, "data that a client writes in one round")
	f.DurationVar(&o.roundTrip, "round-trip", 80*time.Millisecond, "round-trip time between the client and the node")
	if err := f.Parse(args); err != nil {
		return err
	}

	network, err := netns.New(1, netns.JumboMTU)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, network.Close()) }()

	dir, err := os.MkdirTemp("", "multiraftd-bench-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()

	kafkaAddr := fmt.Sprintf("%s:%d", network.IP(1), kafkaPort)
	c, err := localcluster.New(localcluster.Config{
		Bin: o.binDir, Dir: dir, Nodes: 1, Hosts: network, BasePort: basePort,
		Flags: []string{"--insecure", "--kafka-addr", kafkaAddr},
	})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()

	if err := c.StartAll(); err != nil {
		return err
	}
	if err := errors.Join(c.WaitHealthy(ctx), run(c.MrctlCommand(ctx, "topic", "create", topic, "--partitions", "1")),
		network.Delay(netns.ClientHost, 1, o.roundTrip)); err != nil {
		return err
	}

	return compare(o,
		func() *exec.Cmd { return c.MrctlCommand(ctx, "produce", topic) },
		func() *exec.Cmd {
			return network.Command(ctx, netns.ClientHost, "kcat", "-P", "-b", kafkaAddr, "-t", topic)
		})
}

func compare(o options, mrctl, kcat func() *exec.Cmd) error {
	input := randomLines(o.megabytes * 1e6)
	var table harness.Table
	var rates [2][]float64

	for round := range o.rounds {
		for i, newCommand := range []func() *exec.Cmd{mrctl, kcat} {
			cmd, began := newCommand(), time.Now()
			cmd.Stdin = bytes.NewReader(input)
			if err := run(cmd); err != nil {
				return err
			}
			rates[i] = append(rates[i], float64(len(input))/1e6/time.Since(began).Seconds())
		}
		table.Add(fmt.Sprint(round+1), harness.FormatNumber(rates[0][round]), harness.FormatNumber(rates[1][round]))
	}

	var goal harness.Table
	goal.AddRatioGoal("mrctl produce / kcat", fmt.Sprint("at least ", ratioMin), rates[0], rates[1],
		func(ratio float64) bool { return ratio >= ratioMin })
	fmt.Print(table.Markdown(fmt.Sprintf("MB/s at a round trip of %v", o.roundTrip), "Round", "mrctl produce", "kcat"),
		goal.Markdown("Goal", "Measurement", "Goal", "Result", "Met"))
	return nil
}

func randomLines(size int) (lines []byte) {
	random, line := rand.NewChaCha8([32]byte{}), make([]byte, randomBytesPerLine)
	for len(lines) < size {
		_, _ = random.Read(line) // it never fails
		lines = append(base64.StdEncoding.AppendEncode(lines, line), '\n')
	}
	return lines
}

func run(cmd *exec.Cmd) error {
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("%v: %w: %s", cmd.Args, err, &stderr)
	}
	return nil
}

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"strings"

	"github.com/multiraftd/multiraftd/test/testkit/apachekafka"
	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
	"github.com/multiraftd/multiraftd/test/trial"
)

const (
	kafkaLoadProgram = "kafkaload" // load generator for both Apache Kafka and multiraftd
	readyTimeout     = "3m"        // Java can take a minute to start on a busy machine
)

// startServersFunc starts Kafka-compatible servers on the addresses of s, and passes their process
// IDs to the callback named then.
type startServersFunc func(ctx context.Context, bin string, s *serverSet, then func(pids []int) error) error

// newKafkaBenchmark returns a benchmark function for a Kafka-protocol system. That function starts
// the servers with serve and runs the load against them.
func newKafkaBenchmark(serve startServersFunc) func(context.Context, runParams) (trial.Results, error) {
	return func(ctx context.Context, l runParams) (trial.Results, error) {
		return withServers(func(s *serverSet) (f trial.Results, err error) {
			err = serve(ctx, l.binDir, s, func(pids []int) error {
				f, err = s.runKafkaLoad(ctx, l, pids)
				return err
			})
			return f, err
		})
	}
}

// startMultiraftdServers is the startServersFunc for multiraftd with Kafka listeners.
func startMultiraftdServers(ctx context.Context, bin string, s *serverSet, onStarted func(pids []int) error) error {
	config := localcluster.Config{Bin: bin, Dir: s.dir, NodeFlags: make(map[int][]string)}
	for i, addr := range s.clientAddrs {
		config.NodeFlags[i+1] = []string{"--kafka-addr", addr}
	}
	return trial.WithCluster(ctx, config, func(c *localcluster.Cluster) error {
		return onStarted([]int{c.PID(1), c.PID(2), c.PID(3)})
	})
}

// newKafkaServerStarter returns the startServersFunc for Apache Kafka. settings are added to those
// that a three-node cluster needs.
func newKafkaServerStarter(settings ...string) startServersFunc {
	return func(ctx context.Context, bin string, s *serverSet, onStarted func(pids []int) error) error {
		k := apachekafka.Servers{
			JARDir:          runParams{binDir: bin}.programPath(kafkaJarDir),
			Dir:             s.dir,
			DataDir:         s.dir,
			BrokerAddrs:     s.clientAddrs,
			ControllerAddrs: s.peerAddrs,
			Settings:        settings,
		}

		if err := k.Format(ctx); err != nil {
			return err
		}

		var pids []int
		for i := range serverCount {
			p, err := k.Start(i, s.logFile(i))
			if err != nil {
				return err
			}
			s.processes = append(s.processes, p)
			pids = append(pids, p.PID())
		}

		return onStarted(pids)
	}
}

// runKafkaLoad warms up the servers, runs the load, and reads everything back.
func (s *serverSet) runKafkaLoad(ctx context.Context, l runParams, pids []int) (trial.Results, error) {
	addrs := strings.Join(s.clientAddrs, ",")
	flags := []string{"-addr", addrs, "-timeout", readyTimeout}
	if l.warmup > 0 {
		warmup := l
		warmup.duration = l.warmup
		if _, err := s.runLoad(ctx, warmup, kafkaLoadProgram, flags...); err != nil {
			return trial.Results{}, err
		}
	}

	before, err := trial.ReadResourceUsage(pids)
	if err != nil {
		return trial.Results{}, err
	}

	f, err := s.runLoad(ctx, l, kafkaLoadProgram, flags...)
	if err != nil {
		return trial.Results{}, err
	}

	after, err := trial.ReadResourceUsage(pids)
	if err != nil {
		return trial.Results{}, err
	}

	f.MemoryMB, f.CPUMicrosPerRecord =
		after.MemoryBytes/1e6, float64((after.CPUTime-before.CPUTime).Microseconds())/float64(f.Records)
	f.ReadMBPerS, err = measureReadThroughput(exec.CommandContext(ctx, l.programPath(kafkaLoadProgram), "read",
		"-addr", addrs))
	return f, err
}

// measureReadThroughput runs a `kafkaload read` command and returns its throughput.
func measureReadThroughput(cmd *exec.Cmd) (mbPerS float64, err error) {
	output, err := cmd.Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return 0, fmt.Errorf("reading back: %w: %s", err, exit.Stderr)
	}
	if err != nil {
		return 0, err
	}

	var report struct {
		Read struct {
			MBPerS float64 `json:"mb_per_s"`
		}
	}

	err = json.Unmarshal(output, &report)
	return report.Read.MBPerS, err
}

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/multiraftd/multiraftd/test/trial"
)

const (
	consumerRestartProgram = "kafkarestarts"
	partitionsPerMember    = 2
)

// This file compares rolling restarts of a consumer group: the members restart one by one, as in a
// deployment, while records are produced.

// consumerRestartSystems lists the systems that `make compare-restarts` compares.
var consumerRestartSystems = []struct {
	name  string
	serve startServersFunc
}{
	{"multiraftd", startMultiraftdServers},
	{"Kafka as installed", newKafkaServerStarter("min.insync.replicas=2")},
}

// rebalanceProtocols lists the consumer group rebalance protocols to compare. The consumers use
// franz-go, with default settings apart from the protocol.
var rebalanceProtocols = []struct {
	name  string
	flags []string
}{
	{"classic, cooperative-sticky", nil},
	{"the same, a heartbeat every 300 ms", []string{"-heartbeat", "300ms"}},
	{"assigned by the servers (KIP-848)", []string{"-served"}},
}

// consumerRestartResult is the JSON output of the kafkarestarts program, which measures one rolling
// restart of a consumer group.
type consumerRestartResult struct {
	FirstRecordMillis float64 `json:"first_record_ms"`
	RestartSeconds    float64 `json:"restart_s"`
	DelayP50          float64 `json:"delay_p50_ms"`
	DelayP99          float64 `json:"delay_p99_ms"`
	DelayMax          float64 `json:"delay_max_ms"`
	RecordsReadTwice  float64 `json:"read_twice"`
}

// consumerRestartRow holds the results of one rebalance protocol on one broker implementation.
type consumerRestartRow struct {
	protocolIndex, systemIndex int
	results                    []consumerRestartResult
	failedRuns                 int
}

// compareConsumerRestarts measures a rolling restart for each protocol and system, and prints a
// table.
func compareConsumerRestarts(ctx context.Context, o options, out, progress io.Writer) error {
	var rows []consumerRestartRow
	for protocol := range rebalanceProtocols {
		for server := range consumerRestartSystems {
			rows = append(rows, consumerRestartRow{protocolIndex: protocol, systemIndex: server})
		}
	}

	begun := time.Now()
	failed := false
	err := trial.RunInRotatingOrder(o.rounds, len(rows), func(round, at int) error {
		r := &rows[at]
		f, err := measureConsumerRestart(ctx, o, *r)
		if ctx.Err() != nil {
			return ctx.Err()
		}

		r.addResult(f, err)
		failed = failed || err != nil
		fmt.Fprintf(progress, "%4.0f s  round %d: %s, %s: %+v %v\n", time.Since(begun).Seconds(), round+1,
			consumerRestartSystems[r.systemIndex].name, rebalanceProtocols[r.protocolIndex].name, f, err)
		return nil
	})
	if err != nil {
		return err
	}

	printConsumerRestartTable(out, o, rows)
	if failed {
		return errRunsFailed
	}
	return nil
}

func (r *consumerRestartRow) addResult(f consumerRestartResult, err error) {
	if err != nil {
		r.failedRuns++
		return
	}
	r.results = append(r.results, f)
}

func measureConsumerRestart(ctx context.Context, o options, r consumerRestartRow) (consumerRestartResult, error) {
	return withServers(func(s *serverSet) (f consumerRestartResult, err error) {
		err = consumerRestartSystems[r.systemIndex].serve(ctx, o.binDir, s, func([]int) error {
			flags := append([]string{
				"-addr", strings.Join(s.clientAddrs, ","), "-members", fmt.Sprint(o.consumersToRestart),
				"-partitions", fmt.Sprint(partitionsPerMember * o.consumersToRestart),
			},
				rebalanceProtocols[r.protocolIndex].flags...)

			output, err := exec.CommandContext(ctx, runParams{binDir: o.binDir}.programPath(consumerRestartProgram),
				flags...).Output()
			if exit, ok := errors.AsType[*exec.ExitError](err); ok {
				return fmt.Errorf("%w: %s", err, exit.Stderr)
			}
			if err != nil {
				return err
			}
			return json.Unmarshal(output, &f)
		})
		return f, err
	})
}

func printConsumerRestartTable(out io.Writer, o options, rows []consumerRestartRow) {
	fmt.Fprintf(out, "%d members, %d partitions; medians of %d rounds\n\n",
		o.consumersToRestart, partitionsPerMember*o.consumersToRestart, o.rounds)
	fmt.Fprintln(out, "| Members | System | first record after, ms | all restarted after, s | records read late by, "+
		"ms: p50 / p99 / most | read twice |")
	fmt.Fprintln(out, "|---|---|---|---|---|---|")

	for _, r := range rows {
		of := func(get func(consumerRestartResult) float64) string {
			if len(r.results) == 0 {
				return "-"
			}

			var all []float64
			for _, f := range r.results {
				all = append(all, get(f))
			}

			slices.Sort(all)
			return trial.FormatSignificantDigits(all[len(all)/2])
		}

		fmt.Fprintf(out, "| %s | %s | %s | %s | %s / %s / %s | %s |\n",
			rebalanceProtocols[r.protocolIndex].name, consumerRestartSystems[r.systemIndex].name,
			of(func(f consumerRestartResult) float64 { return f.FirstRecordMillis }),
			of(func(f consumerRestartResult) float64 { return f.RestartSeconds }),
			of(func(f consumerRestartResult) float64 { return f.DelayP50 }),
			of(func(f consumerRestartResult) float64 { return f.DelayP99 }),
			of(func(f consumerRestartResult) float64 { return f.DelayMax }), of(func(f consumerRestartResult) float64 {
				return f.RecordsReadTwice
			}))
	}
}

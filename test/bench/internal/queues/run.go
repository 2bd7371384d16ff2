package queues

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
	"github.com/multiraftd/multiraftd/test/testkit/apachekafka"
)

// runTimeout limits the scenarios of one system in one round.
const runTimeout = 15 * time.Minute

var allScenarios = []string{"slowRecord", "slowWorker", "release", "deadLetterMissing", "join", "drain", "oneByOne"}

// rows lists the figures of the table. A figure's name starts with that of its scenario.
var rows = []struct{ figure, title string }{
	{"slowRecord.finished", "One record is held: records finished, of 19,999"},
	{"slowWorker.finished", "One of four workers is stuck: records finished, of 399"},
	{"release.attempts", "A record fails repeatedly: attempts"},
	{"release.millis", "A record fails repeatedly: ms from the first attempt to the last"},
	{"release.kept", "A record fails repeatedly: dead records kept"},
	{"deadLetterMissing.letters", "The dead-letter topic is created late: dead letters, of 1"},
	{"join.millis", "First record of a new group, ms"},
	{"drain.perSecond", "Draining a backlog, records/s"},
	{"oneByOne.perSecond", "One record per commit, records/s"},
	{"oneByOne.bytes", "One record per commit, bytes received per record"},
}

type figures = map[string]float64

type options struct {
	binDir             string
	systems, scenarios []string
	rounds             int
}

// Run runs the benchmark with the given command-line arguments.
func Run(ctx context.Context, args []string) error {
	var o options
	f := harness.NewFlags("queues", &o.binDir)
	f.List(&o.systems, "systems", []string{harness.Multiraftd, harness.Kafka}, "systems to measure",
		harness.Multiraftd, harness.Kafka, harness.KafkaFsync)
	f.List(&o.scenarios, "scenarios", allScenarios, "scenarios to run", allScenarios...)
	f.Rounds(&o.rounds, 1, "runs per system, each on a new cluster")
	if err := f.Parse(args); err != nil {
		return err
	}

	results, err := harness.RunRounds(ctx, o.rounds, o.systems, func(arm int) (*figures, error) {
		config := harness.SystemConfig(o.systems[arm], o.binDir)
		return harness.MeasureOnNewCluster(ctx, config, func(c *harness.Cluster) (*figures, error) {
			measured, err := o.measure(ctx, c)
			return &measured, err
		})
	})

	fmt.Print(o.formatTable(results))
	return err
}

func (o *options) measure(ctx context.Context, c *harness.Cluster) (figures, error) {
	ctx, cancel := context.WithTimeout(ctx, runTimeout)
	defer cancel()

	if err := awaitBrokers(ctx, c); err != nil {
		return nil, err
	}

	isKafka := c.Nodes == nil
	property := "-Dbackoff.ms=100"
	if isKafka {
		property = "-Drebalance.seconds=12" // more than two heartbeat intervals
	}

	scenarios := append([]string{"warmUp"}, o.scenarios...)
	measured, err := apachekafka.RunShareProbe(ctx, o.binDir, c.Brokers, []string{"-Xmx512M", property}, scenarios...)
	if err != nil || isKafka || !slices.Contains(scenarios, "release") {
		return measured, err
	}

	dead, err := c.Nodes.MrctlCommand(ctx, "queue", "dead", "release").Output()
	if err != nil {
		return nil, fmt.Errorf("listing the dead records: %w", err)
	}
	measured["release.kept"] = float64(strings.Count(string(dead), apachekafka.ShareProbeValue))
	return measured, nil
}

// awaitBrokers waits until the cluster can create a topic with three replicas.
func awaitBrokers(ctx context.Context, c *harness.Cluster) error {
	client, err := c.Connect()
	if err != nil {
		return err
	}
	defer client.Close()

	_, err = harness.CreateTopic(ctx, client, "ready", 1)
	return err
}

func (o *options) formatTable(results []harness.Series[figures]) string {
	header := []string{"Situation"}
	for _, series := range results {
		header = append(header, series.Label())
	}

	var table harness.Table
	for _, row := range rows {
		var cells []string
		for _, series := range results {
			cells = append(cells, formatMedian(series, row.figure))
		}
		table.Add(row.title, cells...)
	}

	return table.Markdown(fmt.Sprintf("Share groups (rounds: %d)", o.rounds), header...)
}

// formatMedian returns "" if no round has the figure. It does not round, because most figures are
// exact counts.
func formatMedian(series harness.Series[figures], figure string) string {
	var values []float64
	for _, round := range series.Rounds {
		if round == nil {
			continue
		}
		if value, ok := (*round)[figure]; ok {
			values = append(values, value)
		}
	}

	if len(values) == 0 {
		return ""
	}
	return fmt.Sprintf("%.0f", harness.Median(values))
}

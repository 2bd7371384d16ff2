package kafka

import (
	"context"
	"crypto/rand"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
	"github.com/multiraftd/multiraftd/test/testkit/apachekafka"
)

const (
	consumerToolRecords = 800_000
	latencyToolRecords  = 2500
	tlsRecords          = 250_000

	scramUser = "benchmark"

	toolLogBytesMax = 2000
)

// toolRun holds the output of one run of a Kafka performance tool, and the CPU time that the run
// used.
type toolRun struct {
	output               string
	clientCPU, serverCPU time.Duration
}

// runTool runs one of Kafka's tools against a cluster, through its SASL listeners if it has any.
func (r *runner) runTool(
	ctx context.Context, c *cluster, class string, t topic, records int, args ...string,
) (run toolRun, err error) {
	brokers := c.Brokers
	if c.SASLBrokers != nil {
		brokers = c.SASLBrokers
		args = append(args, "--command-config", c.clientPropertiesFile())
	}

	args = append(args, "--bootstrap-server", strings.Join(brokers, ","), "--topic", t.name,
		"--num-records", fmt.Sprint(records))
	var stdout, stderr strings.Builder
	cmd := apachekafka.ToolCommand(ctx, harness.KafkaJARDir(r.binDir), class, args...)
	cmd.Stdout = &stdout
	cmd.Stderr = &stderr
	run.serverCPU, err = harness.MeasureCPU(c.PIDs, cmd.Run)

	warnings := stderr.String()[:min(stderr.Len(), toolLogBytesMax)]
	if err != nil {
		return run, fmt.Errorf("running %s: %w: %s", class, err, warnings)
	}
	if line := findLoggedError(stderr.String()); line != "" {
		return run, fmt.Errorf("%s logged an error: %s", class, line)
	}
	if warnings != "" {
		log.Printf("%s: %s logged warnings:\n%s", c.Name, class, warnings)
	}

	run.output, run.clientCPU = stdout.String(), cmd.ProcessState.UserTime()+cmd.ProcessState.SystemTime()
	return run, nil
}

// parse returns the metrics that a Kafka performance tool printed, plus two more: the tool's and
// the servers' CPU time per record.
func (run toolRun) parse(parser func(output string, records int) (metrics, error), records int) (metrics, error) {
	m, err := parser(run.output, records)
	if err != nil {
		return nil, fmt.Errorf("%w; the tool printed:\n%s", err, run.output[max(0, len(run.output)-toolLogBytesMax):])
	}
	m[serverCPUPerRecord], m[clientCPUPerRecord] =
		microsPerRecord(run.serverCPU, records), microsPerRecord(run.clientCPU, records)
	return m, nil
}

func prepareProducerTool(recordBytes, records int) func(context.Context, *runner) ([]benchmarkStep, error) {
	return func(ctx context.Context, r *runner) ([]benchmarkStep, error) {
		t := topic{name: fmt.Sprint("produce-", recordBytes), partitions: defaultPartitions}
		clusters, err := r.sharedClusters(ctx, t)
		return r.producerToolSteps(clusters, t, recordBytes, records), err
	}
}

func (r *runner) producerToolSteps(clusters []*cluster, t topic, recordBytes, records int) []benchmarkStep {
	measure := func(ctx context.Context, c *cluster, s scaleFactor) (metrics, error) {
		var run toolRun
		n := s.count(records)
		err := c.verifyAppends(ctx, []topic{t}, func() (_ int, err error) {
			run, err = r.runTool(ctx, c, "ProducerPerformance", t, n, "--record-size", fmt.Sprint(recordBytes),
				"--throughput", "-1", "--print-metrics")
			return n, err
		})
		if err != nil {
			return nil, err
		}

		m, err := run.parse(parseProducerOutput, n)
		if err != nil {
			return nil, err
		}

		usage, err := harness.ReadResourceUsage(c.PIDs)
		m[memoryPerNode] = usage.MemoryBytes / 1e6
		return m, err
	}
	return []benchmarkStep{{clusters: clusters, measure: measure}}
}

// prepareConsumerTool prepares the consumer-perf-test case. It writes a backlog once. Each round
// then reads the whole backlog with a new consumer group.
func prepareConsumerTool(ctx context.Context, r *runner) ([]benchmarkStep, error) {
	t := topic{name: "consume", partitions: defaultPartitions}
	clusters, err := r.sharedClusters(ctx, t)
	if err != nil {
		return nil, err
	}

	measure := func(ctx context.Context, c *cluster, _ scaleFactor) (metrics, error) {
		end, err := c.listOffsets(ctx, latestOffset, t)
		if err != nil {
			return nil, err
		}

		run, err := r.runTool(ctx, c, "ConsumerPerformance", t, end.sum(), "--group", "consume-"+rand.Text())
		if err != nil {
			return nil, err
		}
		return run.parse(parseConsumerOutput, end.sum())
	}

	return []benchmarkStep{{clusters: clusters, measure: measure}},
		fillTopic(ctx, clusters, t, r.scale.count(consumerToolRecords))
}

// prepareLatencyTool prepares the case that runs Kafka's e2e-latency tool. The case does not check
// the topic's offsets for lost records, because the tool itself compares every record that it
// receives with the record that it sent.
func prepareLatencyTool(ctx context.Context, r *runner) ([]benchmarkStep, error) {
	t := topic{name: "e2e", partitions: 1}
	clusters, err := r.sharedClusters(ctx, t)
	measure := func(ctx context.Context, c *cluster, s scaleFactor) (metrics, error) {
		n := s.count(latencyToolRecords)
		run, err := r.runTool(ctx, c, "EndToEndLatency", t, n, "--producer-acks", "all", "--record-size", "100")
		if err != nil {
			return nil, err
		}
		return run.parse(parseLatencyOutput, n)
	}
	return []benchmarkStep{{clusters: clusters, measure: measure}}, err
}

func prepareTLS(ctx context.Context, r *runner) ([]benchmarkStep, error) {
	clusters, err := r.startClusters(ctx, &r.caseClusters, harness.Config{TLS: true})
	if err != nil {
		return nil, err
	}

	t := topic{name: "tls", partitions: defaultPartitions}
	return r.producerToolSteps(clusters, t, kib, tlsRecords), forEachCluster(clusters, func(c *cluster) error {
		if err := c.createSCRAMUser(ctx); err != nil {
			return fmt.Errorf("creating a SCRAM user: %w", err)
		}
		// createTopics waits until the brokers serve the topic. Brokers apply metadata changes in
		// order, so by then they also have the SCRAM user that was created first.
		return c.createTopics(ctx, t)
	})
}

func (c *cluster) clientPropertiesFile() string {
	return filepath.Join(filepath.Dir(c.CAFile), "client.properties")
}

// createSCRAMUser creates a user, and writes the settings with which a Java client logs in.
func (c *cluster) createSCRAMUser(ctx context.Context) error {
	password := rand.Text()
	if err := harness.CreateSCRAMUser(ctx, c.admin, scramUser, password); err != nil {
		return err
	}

	return os.WriteFile(c.clientPropertiesFile(), fmt.Appendf(nil, `security.protocol=SASL_SSL
ssl.truststore.type=PEM
ssl.truststore.location=%s
sasl.mechanism=SCRAM-SHA-256
sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username=%q password=%q;
`, c.CAFile, scramUser, password), 0o600)
}

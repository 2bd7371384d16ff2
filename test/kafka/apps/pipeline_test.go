package apps

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/multiraftd/multiraftd/test/kafka/apps/harness"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
)

const (
	// The Main.java files of the exactly-once applications define these names.
	inputTopic  = "input"
	outputTopic = "output"

	pipelineKeyCount = 100
	// inputValuesPerKeyPerRound is how many records addInput adds for each key. The application in
	// streams-counts/Main.java can pause only at multiples of this number.
	inputValuesPerKeyPerRound = 10
)

// pipeline is the fixture of the exactly-once tests. Each key of the input has the values 1, 2, 3
// and so on, and the committed output must have exactly the same values in the same order.
//
// While the file pauseFile exists, the application leaves its transaction open. A test therefore
// knows which records are neither committed nor aborted when it kills a process.
type pipeline struct {
	cluster        *localcluster.Cluster
	client         *harness.Client
	dir, pauseFile string
	application    *harness.JVM
	// writeInput passes lines of the form "KEY VALUE" to the application. Line i has the key number
	// i % pipelineKeyCount. By default, writeInput produces the lines to the input topic.
	writeInput       func(t *testing.T, lines []string)
	newestInputValue int // the newest value that was added to the input, for every key
	killedNode       int
}

func newPipeline(t *testing.T) *pipeline {
	t.Helper()
	p := &pipeline{dir: t.ArtifactDir()}
	p.pauseFile = filepath.Join(p.dir, "pause")
	p.writeInput = p.produceInput
	p.cluster, p.client = harness.StartCluster(t, p.dir)
	p.client.CreateTopic(t, inputTopic, partitionCount, nil)
	p.client.CreateTopic(t, outputTopic, partitionCount, nil)
	return p
}

func (p *pipeline) bootstrapServers() string { return strings.Join(p.client.Addrs, ",") }

// startApplication runs the Java application in bin/apps/<name>. It writes properties to a file,
// and passes the file's path as the application's first argument.
func (p *pipeline) startApplication(t *testing.T, name, properties string, args ...string) {
	t.Helper()
	file := filepath.Join(p.dir, name+".properties")
	testkit.Must(t, os.WriteFile(file, []byte(properties), 0o644))
	p.application = harness.StartJVM(t, filepath.Join(p.dir, name+".log"),
		filepath.Join(harness.BinDir(t), "apps", name),
		"Main", append([]string{file}, args...)...)
}

// addInput adds inputValuesPerKeyPerRound more input records for every key, with the next values in
// sequence.
func (p *pipeline) addInput(t *testing.T) {
	t.Helper()
	var lines []string
	for range inputValuesPerKeyPerRound {
		p.newestInputValue++
		for key := range pipelineKeyCount {
			lines = append(lines, fmt.Sprintf("key%d %d", key, p.newestInputValue))
		}
	}
	p.writeInput(t, lines)
}

func (p *pipeline) produceInput(t *testing.T, lines []string) {
	t.Helper()
	var records []*kgo.Record
	for i, line := range lines {
		key, _, _ := strings.Cut(line, " ")
		records = append(records, &kgo.Record{
			Topic:     inputTopic,
			Partition: int32(i % pipelineKeyCount % partitionCount),
			Key:       []byte(key),
			Value:     []byte(line),
		})
	}
	testkit.Must(t, p.client.ProduceSync(testkit.Context(t), records...).FirstErr())
}

// pause makes the application leave a transaction open, and adds input so that the transaction has
// records. The application must already have committed all earlier input.
func (p *pipeline) pause(t *testing.T) {
	t.Helper()
	testkit.Must(t, os.WriteFile(p.pauseFile, nil, 0o644))
	p.addInput(t)
}

func (p *pipeline) resume(t *testing.T) {
	t.Helper()
	testkit.Must(t, os.Remove(p.pauseFile))
}

// waitForNewestValueInOutput waits until the output topic has a record with the newest input value
// (p.lastValue), and returns that record. The record need not be committed: a paused application
// leaves its transaction open.
func (p *pipeline) waitForNewestValueInOutput(t *testing.T) (found *kgo.Record) {
	t.Helper()
	p.application.WaitUntil(t, "the application has written the last value", func() error {
		output, err := p.client.ReadTopic(t.Context(), outputTopic)
		if err != nil {
			return err
		}

		i := slices.IndexFunc(output.Records, func(r *kgo.Record) bool { return valueOf(t, r) == p.newestInputValue })
		if i < 0 {
			return fmt.Errorf("none of %d records has the value %d", len(output.Records), p.newestInputValue)
		}

		found = output.Records[i]
		return nil
	})
	return found
}

func valueOf(t *testing.T, record *kgo.Record) int {
	t.Helper()
	value, err := strconv.Atoi(string(record.Value))
	testkit.Must(t, err)
	return value
}

// killCoordinator sends SIGKILL to the broker that coordinates the transaction of an output record.
// It first checks that the transaction is still open.
func (p *pipeline) killCoordinator(t *testing.T, record *kgo.Record) {
	t.Helper()
	p.checkCommitted(t, record, false)
	p.application.WaitUntil(t, "the transaction is listed as open", func() error {
		coordinators, err := p.client.OpenTransactions(t.Context())
		p.killedNode = coordinators[record.ProducerID]
		if err == nil && p.killedNode == 0 {
			return fmt.Errorf("producer %d is not among %v", record.ProducerID, coordinators)
		}
		return err
	})

	_, err := p.cluster.Kill(p.killedNode)
	testkit.Must(t, err)
}

func (p *pipeline) restartBroker(t *testing.T) {
	t.Helper()
	testkit.Must(t, p.cluster.Start(p.killedNode))
	testkit.Must(t, p.cluster.WaitHealthy(testkit.Context(t)))
}

// checkProcessesNewInput adds input, and waits until the committed output equals the whole input.
func (p *pipeline) checkProcessesNewInput(t *testing.T) {
	t.Helper()
	p.addInput(t)
	p.waitUntilOutputEqualsInput(t)
}

// waitUntilOutputEqualsInput waits until the committed output equals the input. A duplicated,
// skipped or reordered value ends the test immediately.
func (p *pipeline) waitUntilOutputEqualsInput(t *testing.T) {
	t.Helper()
	p.application.WaitUntil(t, "the committed output is complete", func() error {
		output, err := p.client.ReadCommitted(t.Context(), outputTopic)
		if err != nil {
			return err
		}

		lastValues := map[string]int{}
		for _, r := range output.Records {
			key := string(r.Key)
			lastValues[key]++
			if valueOf(t, r) != lastValues[key] || lastValues[key] > p.newestInputValue {
				t.Fatalf(
					"committed record number %d of %s has the value %s (partition %d, offset %d); the input ends at %d",
					lastValues[key], key, r.Value, r.Partition, r.Offset, p.newestInputValue)
			}
		}

		if want := p.newestInputValue * pipelineKeyCount; len(output.Records) != want {
			return fmt.Errorf("%d records are committed, want %d", len(output.Records), want)
		}
		return nil
	})
}

// checkCoordinatorFailover kills the coordinator of the transaction that the paused application has
// open. It checks that the application then continues without a restart.
func (p *pipeline) checkCoordinatorFailover(t *testing.T, open *kgo.Record) {
	t.Helper()
	p.killCoordinator(t, open)
	p.resume(t)
	p.checkProcessesNewInput(t)
	p.restartBroker(t)
}

// checkCommitted checks that a read_committed consumer receives the given output record if want is
// true, and does not receive it otherwise.
func (p *pipeline) checkCommitted(t *testing.T, record *kgo.Record, want bool) {
	t.Helper()
	output := p.readOutput(t, p.client.ReadCommitted)
	got := slices.ContainsFunc(output, func(r *kgo.Record) bool {
		return r.Partition == record.Partition && r.Offset == record.Offset
	})
	if got != want {
		t.Fatalf("offset %d of partition %d visible to a read_committed consumer = %t, want %t",
			record.Offset, record.Partition, got, want)
	}
}

// readOutput reads the output topic with the given function. It retries after errors, because a
// partition may be changing its leader.
func (p *pipeline) readOutput(
	t *testing.T, read func(context.Context, string) (harness.TopicContents, error),
) []*kgo.Record {
	t.Helper()
	var output harness.TopicContents
	testkit.Eventually(t, "the output is readable", func() (err error) {
		output, err = read(t.Context(), outputTopic)
		return err
	})
	return output.Records
}

// checkRecovery checks three things after the application has restarted:
//
//   - The application completes its output while the killed broker is still down.
//   - The given output record, which was written before the kill, is aborted.
//   - No transaction stays open.
func (p *pipeline) checkRecovery(t *testing.T, abandoned *kgo.Record) {
	t.Helper()
	p.checkProcessesNewInput(t)
	p.restartBroker(t)
	p.application.WaitUntil(t, "no transaction is open", func() error {
		open, err := p.client.OpenTransactions(t.Context())
		if len(open) > 0 {
			return fmt.Errorf("open transactions, as producer ID and coordinator: %v", open)
		}
		return err
	})

	p.waitUntilOutputEqualsInput(t)
	p.checkCommitted(t, abandoned, false)
	committed := p.newestInputValue * pipelineKeyCount
	t.Logf("%d records are committed and %d are aborted", committed, len(p.readOutput(t, p.client.ReadTopic))-committed)
}

package mirror

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

// consumerClients are also the names of their consumer groups.
var consumerClients = []string{"java-classic", "java-consumer", "librdkafka", "franz-go", "kafkajs"}

const inputTopic = "input"

// Each partition of the input has the committed offset at a different position during a move.
const (
	beforeBacklog    = iota // before records that the group has not read
	afterTransaction        // at or after a commit marker, as the client chooses
	insideGap               // inside an aborted transaction that ends the log
	afterGap                // after such a transaction
	inputPartitions
)

// TestConsumersMoveAndReturn checks that consumer groups receive each record once, while they move
// from Kafka to multiraftd and back.
func TestConsumersMoveAndReturn(t *testing.T) {
	t.Parallel()
	f := newFixture(t, startBroker(t))
	f.source.CreateTopic(t, inputTopic, inputPartitions, nil)
	killCopier := f.startCopier(t)

	c := &consumers{fixture: f}
	c.write(t, f.source)
	c.start(t, f.source)
	c.waitForStates(t, "at_source")
	c.stop(t)
	c.prepareMove(t)
	c.waitForStates(t, "ready")

	c.start(t, f.target)
	c.waitForStates(t, "moved")
	c.write(t, f.source)
	f.promote(t, "--all", "--quiet", "1s")
	c.write(t, f.target)
	c.write(t, f.target) // follows a marker, so its offsets change on the way back
	c.stop(t)
	c.prepareMove(t)

	killCopier()
	t.Log(f.mrctl(t, "mirror", "back", "--source", sourceFile, "--all"))
	checkEqual(t, "values after mirror back", valuesOf(f.source.read(t, inputTopic)),
		valuesOf(f.target.read(t, inputTopic)))
	if slices.Equal(f.source.endOffsets(t, inputTopic), f.target.endOffsets(t, inputTopic)) {
		t.Error("mirror back had no offsets to translate")
	}

	c.start(t, f.source)
	c.write(t, f.source)
	c.stop(t)
}

// consumers runs one consumer group for each client library.
type consumers struct {
	*fixture
	current     *kafkaClient // the cluster on which the consumers run, or ran last
	drivers     []*driver    // in the order of consumerClients
	recordCount int
	expected    []*kgo.Record // the records written since the consumers last stopped
}

func (c *consumers) newRecords(partitions ...int32) (records []*kgo.Record) {
	for _, partition := range slices.Repeat(partitions, 5) {
		c.recordCount++
		records = append(records, &kgo.Record{Partition: partition, Value: fmt.Append(nil, c.recordCount)})
	}
	return records
}

// write commits a transaction in all partitions.
func (c *consumers) write(t *testing.T, cluster *kafkaClient) {
	records := c.newRecords(beforeBacklog, afterTransaction, insideGap, afterGap)
	cluster.transact(t, inputTopic, kgo.TryCommit, records...)
	c.expected = append(c.expected, records...)
}

// start starts the consumers, and waits until they have read the backlog.
func (c *consumers) start(t *testing.T, cluster *kafkaClient) {
	c.current = cluster
	c.drivers = nil
	for _, client := range consumerClients {
		d := c.startDriver(t, client, cluster)
		d.send(t, client, "consumer")
		d.waitForEvents(t, client, "record", len(c.expected))
		c.drivers = append(c.drivers, d)
	}

	java := c.drivers[slices.Index(consumerClients, "java-consumer")]
	if !strings.Contains(readFile(t, java.logFile), "group.protocol = consumer") {
		t.Error("the Java driver did not use the consumer group protocol")
	}
}

// stop waits for the last commits, stops the consumers, and checks what they have received.
func (c *consumers) stop(t *testing.T) {
	next := make([]int64, inputPartitions)
	for _, r := range c.expected {
		next[r.Partition] = r.Offset + 1
	}

	want := slices.Sorted(slices.Values(valuesOf(c.expected)))
	for i, group := range consumerClients {
		c.current.waitForCommits(t, group, inputTopic, next)
		c.drivers[i].stop()

		got := slices.Sorted(slices.Values(c.drivers[i].events(t, group, "record")))
		checkEqual(t, "records received by "+group, got, want)
	}
	c.expected = nil
}

// prepareMove writes the backlog and the gaps, and commits the offsets inside and after the gaps.
func (c *consumers) prepareMove(t *testing.T) {
	c.expected = c.newRecords(beforeBacklog)
	c.current.produce(t, inputTopic, c.expected...)
	c.current.transact(t, inputTopic, kgo.TryAbort, c.newRecords(insideGap, afterGap)...)

	ends := c.current.endOffsets(t, inputTopic)
	for _, group := range consumerClients {
		c.current.waitForEmptyGroup(t, group)
		c.current.commit(t, group, inputTopic, insideGap, ends[insideGap]-3)
		c.current.commit(t, group, inputTopic, afterGap, ends[afterGap])
	}

	// A group can be ready before these commits, because they do not come from a member.
	ends[beforeBacklog] = 0
	ends[afterTransaction] = 0
	ends[insideGap] -= 3
	for _, group := range consumerClients {
		c.target.waitForCommits(t, group, inputTopic, ends)
	}
}

func (c *consumers) waitForStates(t *testing.T, state string) {
	t.Helper()
	for _, group := range consumerClients {
		c.waitForState(t, group, state)
	}
}

func valuesOf(records []*kgo.Record) (values []string) {
	for _, r := range records {
		values = append(values, string(r.Value))
	}
	return values
}

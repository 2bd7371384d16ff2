package apps

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/multiraftd/multiraftd/test/kafka/apps/harness"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
)

const (
	replayedTopic      = "replayed"
	replayedPartitions = 2
	// firstRecords is the number of records per partition before the first reset.
	firstRecords = 10
	replayWait   = testkit.WaitTimeout(2 * time.Minute)
)

// replayCommands returns the command of each consumer group's only member. All settings that are not named
// have their defaults.
func replayCommands(bin, seeds string) map[string][]string {
	commands := map[string][]string{}
	python := func(group, kind string, settings ...string) {
		dir := filepath.Join(bin, "survival/python")
		commands[group] = append(
			[]string{dir + "/bin/python", dir + "/print_records.py", kind, seeds, group, replayedTopic}, settings...)
	}
	java := slices.Concat([]string{"java", "-cp", bin + "/kafka/java/*"}, harness.JVMOptions)
	console := func(group string, settings ...string) {
		commands[group] = slices.Concat(java, []string{"org.apache.kafka.tools.consumer.ConsoleConsumer",
			"--bootstrap-server", seeds, "--group", group, "--topic", replayedTopic})
		for _, s := range settings {
			commands[group] = append(commands[group], "--command-property", s)
		}
	}
	lateCommit := func(group, protocol, listener string) {
		commands[group] = slices.Concat(java, []string{"../../tools/kafka/reset/LateCommit.java", seeds, group,
			replayedTopic, fmt.Sprint(firstRecords * replayedPartitions), protocol, listener})
	}

	python("aiokafka", "aiokafka")
	python("librdkafka-classic", "classic")
	python("librdkafka-cooperative", "classic", "partition.assignment.strategy=cooperative-sticky")
	python("librdkafka-classic-static", "classic", "group.instance.id=a")
	python("librdkafka-consumer", "consumer")
	python("librdkafka-consumer-static", "consumer", "group.instance.id=a")
	console("java-classic")
	console("java-cooperative-static", "group.instance.id=a",
		"partition.assignment.strategy=org.apache.kafka.clients.consumer.CooperativeStickyAssignor")
	console("java-consumer", "group.protocol=consumer")
	console("java-consumer-static", "group.protocol=consumer", "group.instance.id=a")
	lateCommit("late-java-classic", "classic", "none")
	lateCommit("late-java-consumer", "consumer", "none")
	lateCommit("late-java-consumer-listener", "consumer", "listener")
	return commands
}

// checkPrintedOffsets returns an error unless a consumer has printed exactly these offsets of each partition.
func checkPrintedOffsets(logFile string, want []int) error {
	text, err := os.ReadFile(logFile)
	got := make([][]int, replayedPartitions)
	for line := range strings.Lines(string(text)) {
		var partition, offset int
		if _, scanErr := fmt.Sscanf(line, "record %d %d\n", &partition, &offset); scanErr == nil {
			got[partition] = append(got[partition], offset)
		}
	}

	if slices.ContainsFunc(got, func(offsets []int) bool { return !slices.Equal(offsets, want) }) {
		return errors.Join(err, fmt.Errorf("%s printed %v, want %v in each", filepath.Base(logFile), got, want))
	}
	return err
}

// Every consumer replays exactly the chosen range, and then continues with new records.
func TestConsumersReplayAfterReset(t *testing.T) {
	dir := t.ArtifactDir()
	cluster, client := harness.StartCluster(t, dir)
	client.CreateTopic(t, replayedTopic, replayedPartitions, nil)
	mrctl := func(args ...string) {
		if out, err := cluster.MrctlCommand(t.Context(), args...).CombinedOutput(); err != nil {
			t.Fatalf("mrctl %v: %v\n%s", args, err, out)
		}
	}

	var want []int
	end := 0
	produce := func(count int) {
		for range count {
			for p := range int32(replayedPartitions) {
				r := &kgo.Record{Topic: replayedTopic, Partition: p, Value: fmt.Append(nil, "record ", p, " ", end)}
				testkit.Must(t, client.ProduceSync(testkit.Context(t), r).FirstErr())
			}
			want = append(want, end)
			end++
		}
	}
	produce(firstRecords)

	commands := replayCommands(harness.BinDir(t), strings.Join(client.Addrs, ","))
	groups := slices.Sorted(maps.Keys(commands))
	awaitConsumers := func(what string) {
		testkit.Eventually(t, what, func() (err error) {
			for _, group := range groups {
				err = errors.Join(err, checkPrintedOffsets(filepath.Join(dir, group), want))
				for p := range int32(replayedPartitions) {
					err = errors.Join(err,
						client.CheckCommittedOffset(testkit.Context(t), group, replayedTopic, p, int64(end)))
				}
			}
			return err
		}, replayWait)
	}

	for _, group := range groups {
		mrctl("consumer", "reset", group, "--topic", replayedTopic, "--to", "start")
		command := exec.Command(commands[group][0], commands[group][1:]...)
		process, err := localcluster.StartProcess(command, filepath.Join(dir, group))
		testkit.Must(t, err)
		t.Cleanup(func() {
			_, err := process.Kill()
			testkit.Must(t, err)
		})
	}
	awaitConsumers("the consumers read and commit the first records")

	for _, from := range []int{6, 2} {
		for _, group := range groups {
			mrctl("consumer", "reset", group, "--to", fmt.Sprint(from))
		}
		for offset := from; offset < end; offset++ {
			want = append(want, offset)
		}
		awaitConsumers(fmt.Sprint("the consumers replay from offset ", from))

		produce(1)
		awaitConsumers("the consumers read a new record")

		// LateCommit handles only one failure of its commits.
		groups = slices.DeleteFunc(groups, func(group string) bool { return strings.HasPrefix(group, "late-") })
	}
}

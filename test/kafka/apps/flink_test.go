package apps

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/manual"
)

// flinkOverrides is a format string for the properties that follow, and thus override, the
// configuration in docs/streams.md. Its argument is the checkpoint directory.
const flinkOverrides = `
parallelism.default = 2
execution.checkpointing.dir = file://%s
execution.checkpointing.interval = 500 ms

# A failed task must fail the test.
restart-strategy.type = none

jobmanager.bind-host = 127.0.0.1
taskmanager.bind-host = 127.0.0.1
rest.bind-address = 127.0.0.1
`

// TestFlinkExactlyOnce checks that Flink's EXACTLY_ONCE sink writes each record once, although the
// job and a transaction coordinator are killed between a checkpoint and its commit.
//
// The restored job must commit the checkpoint's transaction from a new producer. It must also find
// and abort the transaction that began after the checkpoint. The test covers both of Flink's naming
// strategies for transactional IDs. INCREMENTING finds that transaction by sending InitProducerId
// for successive IDs, and POOLING finds it with DescribeProducers and ListTransactions. The
// transaction timeout is one hour, so a transaction that the job misses stays open.
func TestFlinkExactlyOnce(t *testing.T) {
	// The page's YAML has only lines of the form "key: value", which are valid Java properties too.
	documented := manual.Read(t, streamsPagePath).Blocks(t, "Flink", "yaml", 1)[0]
	for _, naming := range []string{"INCREMENTING", "POOLING"} {
		t.Run(naming, func(t *testing.T) {
			p := newPipeline(t)
			checkpointDir := t.TempDir()
			properties := documented + fmt.Sprintf(flinkOverrides, checkpointDir)
			p.startApplication(t, "flink", properties, p.bootstrapServers(), naming, p.pauseFile)
			p.checkProcessesNewInput(t)

			checkpointed := pauseAfterCheckpoint(t, p)
			p.checkCoordinatorFailover(t, checkpointed)
			p.checkCommitted(t, checkpointed, true)

			// Kill the job while it has records that are newer than its latest checkpoint. The job
			// has two subtasks and only the first one pauses, so the second subtask writes those
			// records.
			checkpointed = pauseAfterCheckpoint(t, p)
			p.addInput(t)

			afterCheckpoint := p.waitForNewestValueInOutput(t)
			p.killCoordinator(t, checkpointed)
			p.application.Kill(t)
			p.resume(t)

			properties += "execution.state-recovery.path = file://" + latestCheckpoint(t, checkpointDir)
			p.startApplication(t, "flink", properties, p.bootstrapServers(), naming, p.pauseFile)
			p.checkRecovery(t, afterCheckpoint)
			p.checkCommitted(t, checkpointed, true)
		})
	}
}

// pauseAfterCheckpoint pauses the Flink job between a checkpoint and its commit. It returns an
// output record that the completed checkpoint covers. The record's transaction stays open until the
// job is resumed.
func pauseAfterCheckpoint(t *testing.T, p *pipeline) *kgo.Record {
	t.Helper()
	p.pause(t)
	var producerID int64
	p.application.WaitUntil(t, "the job has written a producer ID to the pause file", func() error {
		text, err := os.ReadFile(p.pauseFile)
		testkit.Must(t, err)
		_, err = fmt.Sscanf(string(text), "%d\n", &producerID)
		return err
	})

	// Flink's POOLING naming strategy reuses producer IDs and gives each transaction a higher
	// epoch, so look for the highest epoch.
	var newest *kgo.Record
	for _, r := range p.readOutput(t, p.client.ReadTopic) {
		if r.ProducerID == producerID && (newest == nil || r.ProducerEpoch > newest.ProducerEpoch) {
			newest = r
		}
	}

	if newest == nil {
		t.Fatalf("the output has no record of producer %d", producerID)
	}
	return newest
}

// latestCheckpoint returns the directory of the last complete checkpoint of the only job in dir.
func latestCheckpoint(t *testing.T, dir string) string {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(dir, "*", "chk-*", "_metadata"))
	testkit.Must(t, err)
	latest, latestNumber := "", 0

	for _, file := range files {
		number, err := strconv.Atoi(strings.TrimPrefix(filepath.Base(filepath.Dir(file)), "chk-"))
		testkit.Must(t, err)
		if number > latestNumber {
			latest = filepath.Dir(file)
			latestNumber = number
		}
	}

	if latest == "" {
		t.Fatalf("%s has no complete checkpoint", dir)
	}
	return latest
}

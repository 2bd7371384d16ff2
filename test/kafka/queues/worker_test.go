package queues

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/multiraftd/multiraftd/test/kafka/apps/harness"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/apachekafka"
	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
)

// queue is the name of the workers' topic and share group.
const queue = "jobs"

// delivery is one line of a worker's output.
type delivery struct {
	job            int
	receivedMillis int64
	isConfirmed    bool
}

// startWorker starts a worker that runs until the test ends.
func startWorker(t *testing.T, library, logFile string, brokers []string) {
	bin := harness.BinDir(t)
	var command []string
	switch library {
	case "franz-go":
		startFranzWorker(t, logFile, brokers)
		return
	case "librdkafka":
		command = []string{bin + "/survival/python/bin/python", bin + "/queues/share_worker.py"}
	default:
		command = slices.Concat([]string{"java", "-cp", apachekafka.QueueClassPath(bin)}, harness.JVMOptions,
			[]string{"ShareWorker"})
	}

	command = append(command, strings.Join(brokers, ","), queue)
	process, err := localcluster.StartProcess(exec.Command(command[0], command[1:]...), logFile)
	testkit.Must(t, err)

	t.Cleanup(func() {
		_, err := process.Kill()
		if err != nil {
			t.Errorf("kill the worker: %v\n%s", err, localcluster.ReadLogTail(logFile))
		}
	})
}

func startFranzWorker(t *testing.T, logFile string, brokers []string) {
	output, err := os.Create(logFile)
	testkit.Must(t, err)

	var worker sync.WaitGroup
	worker.Go(func() {
		err := runFranzWorker(t.Context(), output, brokers)
		if t.Context().Err() == nil {
			t.Errorf("the worker stopped: %v", err)
		}
	})

	t.Cleanup(func() {
		worker.Wait()
		testkit.Must(t, output.Close())
	})
}

func runFranzWorker(ctx context.Context, output io.Writer, brokers []string) error {
	var hasFailed atomic.Bool
	client, err := kgo.NewClient(kgo.SeedBrokers(brokers...), kgo.ShareGroup(queue), kgo.ConsumeTopics(queue),
		kgo.ShareMaxRecords(1), // so that the backlog outlasts the kill
		kgo.FetchMaxWait(500*time.Millisecond),
		kgo.MetadataMinAge(100*time.Millisecond), // the default delays a failover by up to 5 s
		kgo.ShareAckCallback(func(_ *kgo.Client, results kgo.ShareAckResults) {
			hasFailed.CompareAndSwap(false, !results.Ok())
		}))
	if err != nil {
		return err
	}
	defer client.Close()

	for {
		fetches := client.PollFetches(ctx)
		receivedMillis := time.Now().UnixMilli()
		if err := fetches.Err(); err != nil {
			return err
		}

		client.MarkAcks(kgo.AckAccept)
		if err := client.FlushAcks(ctx); err != nil {
			return err
		}

		isConfirmed := !hasFailed.Swap(false)
		for _, r := range fetches.Records() {
			if _, err := fmt.Fprintln(output, "job", string(r.Value), receivedMillis, isConfirmed); err != nil {
				return err
			}
		}
	}
}

func readDeliveries(t *testing.T, logFiles ...string) (all []delivery) {
	for _, file := range logFiles {
		content, err := os.ReadFile(file)
		testkit.Must(t, err)

		for line := range strings.Lines(string(content)) {
			if !strings.HasPrefix(line, "job ") || !strings.HasSuffix(line, "\n") {
				continue
			}

			var d delivery
			_, err := fmt.Sscanf(line, "job %d %d %t", &d.job, &d.receivedMillis, &d.isConfirmed)
			testkit.Must(t, err)
			all = append(all, d)
		}
	}
	return all
}

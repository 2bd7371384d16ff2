package upgrade

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
)

// verifyQueuesAreRejected also checks that a backup, which looks for queues, still works.
func (r *upgradeCluster) verifyQueuesAreRejected(stage string, nodes ...int) {
	r.t.Helper()
	for _, node := range nodes {
		for _, command := range []string{
			"list", "create q --topic jobs", "alter q --attempts 3", "describe q", "dead q", "retry q",
			"reset q --to start", "delete q", "work q -- true",
		} {
			out, err := r.tryMrctl("mrctl", node, strings.Fields("queue "+command)...)
			if err == nil || !strings.Contains(out, "cluster finalize") {
				r.t.Errorf("%s: mrctl queue %s on node %d = %v, want a failure that mentions cluster finalize:\n%s",
					stage, command, node, err, out)
			}
		}
	}

	r.runMrctl("", "backup", filepath.Join(r.t.TempDir(), "backup"))
}

// consumeJobs receives the expected jobs. It rejects the job "bad", and accepts the others.
func (r *upgradeCluster) consumeJobs(want ...string) {
	r.t.Helper()
	cl, err := kgo.NewClient(kgo.SeedBrokers(r.kafkaAddrs[1]), kgo.ShareGroup("q"), kgo.ConsumeTopics("jobs"),
		kgo.FetchMaxWait(100*time.Millisecond))
	r.must(err)
	defer cl.Close()

	for _, value := range want {
		fetches := cl.PollRecords(r.ctx, 1)
		r.must(fetches.Err())

		job := fetches.Records()[0]
		if string(job.Value) != value {
			r.t.Fatalf("received job %q, want %q", job.Value, value)
		}

		status := kgo.AckAccept
		if value == "bad" {
			status = kgo.AckReject
		}
		job.Ack(status)
	}
	r.must(cl.FlushAcks(r.ctx))
}

func TestQueuesRequireFinalize(t *testing.T) {
	for _, from := range releasesWithout(raftcore.FeatureShareGroups) {
		t.Run(from.binDirName(), func(t *testing.T) {
			r := startOldRelease(t, from, localcluster.Config{Dir: t.TempDir(), Nodes: 3}, 3*time.Minute)
			r.runMrctl("", "topic", "create", "jobs", "--partitions", "1", "--replicas", "3")
			r.runMrctl("good\nbad\n", "append", "jobs")

			r.verifyQueuesAreRejected("old nodes", 1)
			r.rollingRestart("", 1)
			r.verifyQueuesAreRejected("one new node", 1, 2)
			r.rollingRestart("", 2, 3)
			r.verifyQueuesAreRejected("new nodes", 1)
			if from.clusterVersion >= firstKafkaClusterVersion {
				r.verifyShareConsumersAreRejected()
			}

			r.runMrctl("", "cluster", "finalize")
			r.must(r.WaitHealthy(r.ctx))
			r.runMrctl("", "queue", "create", "q", "--topic", "jobs")
			testkit.Eventually(t, "node 1 serves Kafka clients", func() bool { return r.servesKafka(1) })
			r.consumeJobs("good", "bad")

			r.runMrctl("unfinished\n", "append", "jobs")
			r.rollingRestart("", 1, 2, 3)
			r.consumeJobs("unfinished")
			r.runMrctl("", "queue", "retry", "q")
			r.consumeJobs("bad")
		})
	}
}

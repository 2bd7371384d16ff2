package node

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/client"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/recovery"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func (q *jobQueue) partition() *multiraftv1.PartitionInfo {
	q.Helper()
	desc, err := q.Describe(q.ctx, "jobs", true, 0)
	must(q, err)
	return desc.GetPartitions()[0]
}

func (q *jobQueue) awaitHealthReport(text string) {
	q.Helper()
	testkit.Eventually(q, "health reports "+text, func() error {
		testkit.AdvanceClock(q.T, time.Second)
		health, err := q.ClusterHealth(q.ctx)
		if err == nil && !strings.Contains(health.String(), text) {
			err = fmt.Errorf("health = %v", health)
		}
		return err
	}, testkit.WaitTimeout(2*time.Minute))
}

// Node 1 misses job 6, so the recovered cluster gives that offset to another record.
func TestQueueSurvivesDisasterRecovery(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		c := newProxiedCluster(t, nil)
		q := newJobQueue(t, c.client)
		locked := q.createWithMixedState(3)
		testkit.AdvanceClock(t, time.Second)

		c.stopNode(1)
		q.partition() // waits for a leader
		must(t, q.acknowledge(locked, acceptJob))
		q.produce(1)
		lost := q.receive(3)[2]

		c.stopNode(2)
		c.stopNode(3)
		c.startNodes(1)
		c.recoverOnNode1(func(*recovery.Report) {})

		q = newJobQueue(t, c.client)
		q.wantStaleReceipt(locked)
		q.wantMixedState()

		q.produce(1)
		q.wantStaleReceipt(lost)
		reused := q.receive(1)[0]
		if reused.GetOffset() != lost.GetOffset() {
			t.Fatalf("the new job has offset %d, want the lost job's %d", reused.GetOffset(), lost.GetOffset())
		}

		q.wantStaleReceipt(lost)
		must(t, q.acknowledge(reused, acceptJob))
	})
}

func TestQueueSurvivesUndelete(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		cluster, q := startJobCluster(t, 3, checkRetentionEverySecond)
		q.createWithMixedState(3)
		_, err := q.DeleteTopic(q.ctx, "jobs")
		must(t, err)

		cluster.Stop(1, 2, 3)
		cluster.Start(1, 2, 3)
		testkit.AdvanceClock(t, 2*time.Minute) // leaders look for subscriptions to drop
		_, err = q.UndeleteTopic(q.ctx, client.Undelete{Name: "jobs", As: "renamed"})
		must(t, err)
		q.wantMixedState()
	})
}

func checkRetentionEverySecond(cfg *Config) { cfg.retentionCheckTicks = ticksPerElectionTimeout }

func TestQueueStartsOverInRecreatedTopic(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		_, q := startJobCluster(t, 1)
		locked := q.createWithMixedState(1)
		q.purgeTopic("jobs")
		_, _, err := q.CreateTopic(q.ctx, "jobs", 1, 1)
		must(t, err)
		q.awaitHealthReport("mrctl queue alter")

		q.alter(&multiraftv1.AlterQueueRequest{AddTopics: []string{"jobs"}})
		q.produce(5)
		q.wantStaleReceipt(locked)
		q.wantJobs("0#1", "1#1", "2#1", "3#1", "4#1")
	})
}

func TestQueueSurvivesReplicaMove(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		cluster, q := startJobCluster(t, 3)
		locked := q.createWithMixedState(1)

		from := q.partition().GetLeader()
		move, err := q.MovePartition(q.ctx, "jobs", 0, []uint64{from%3 + 1})
		must(t, err)
		testkit.Eventually(t, "the move is done", func() bool {
			progress, err := q.MoveProgress(q.ctx, "jobs", 0, move.GetTargetId())
			must(t, err)
			return progress.GetDone()
		})

		cluster.Stop(raftcore.NodeID(from))
		q.returnJob(locked)
		q.wantMixedState()
	})
}

func TestQueueSurvivesRollingRestart(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		cluster, q := startJobCluster(t, 3)
		locked := q.createWithMixedState(3)
		for _, id := range cluster.IDs() {
			must(t, cluster.Nodes[id].Handover(q.ctx))
			cluster.Stop(id)
			cluster.Start(id)
		}

		q.returnJob(locked)
		q.wantMixedState()
	})
}

func TestQueueResumesSoonAfterLeaderCrash(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		cluster, q := startJobCluster(t, 3)
		q.create(1, 3)
		q.produce(1)
		q.receive(1)

		for range 5 {
			leader := raftcore.NodeID(q.partition().GetLeader())
			received := make(chan error, 1)
			go func() {
				_, err := q.Queues().Receive(q.ctx, &multiraftv1.ReceiveRequest{Group: "q", WaitMs: 20_000})
				received <- err
			}()
			testkit.AdvanceClock(t, 5*time.Second)

			crashedAt := time.Now()
			cluster.Stop(leader)
			must(t, <-received)
			took := time.Since(crashedAt)
			t.Logf("delivery resumed after %v", took)
			if state := q.state(); took > time.Second || state.GetLocked() != 1 {
				t.Fatalf("Receive() returned after %v and left %v, want the job within 1s", took, state)
			}

			cluster.Start(leader)
		}
	})
}

func TestQueueCountsLossToRetention(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		_, q := startJobCluster(t, 1, checkRetentionEverySecond)
		locked := q.createWithMixedState(1)
		_, _, err := q.AlterTopic(q.ctx, "jobs", client.RetentionChange{Age: new(2 * time.Minute)})
		must(t, err)

		q.awaitHealthReport("retention")
		if got := q.state(); got.GetDeleted() != 0 {
			t.Errorf("state at the first warning = %v, want no loss yet", got)
		}

		testkit.AdvanceClock(t, 3*time.Minute)
		if got := q.state(); got.GetDeleted() != 3 || got.GetDeadDropped() != 1 || got.GetDead() != 0 {
			t.Errorf("state = %v, want 3 deleted jobs and 1 dropped dead record", got)
		}

		q.wantStaleReceipt(locked)
		q.produce(1)
		q.wantJobs("6#1")
	})
}

func TestQueueWaitsForDeadLetterTopic(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		cluster, q := startJobCluster(t, 3)

		// Creating a topic can move leaders, which can duplicate a letter. One replica prevents that.
		q.create(1, 1)
		q.configureMissingDeadLetterTopic()
		q.produce(1)
		must(t, q.acknowledge(q.receive(1)[0], rejectJob))
		q.awaitHealthReport("dead-letter")

		// Neither a worker nor a Describe call may be needed to resume the writes.
		cluster.Stop(1, 2, 3)
		cluster.Start(1, 2, 3)
		testkit.AdvanceClock(t, time.Minute)
		q.createDeadLetterTopic()
		testkit.AdvanceClock(t, time.Minute)

		reader, err := q.NewReader(q.ctx, "dead", client.ReadConfig{})
		must(t, err)
		defer reader.Close()

		var letters []string
		for record, err := range reader.All(q.ctx) {
			must(t, err)
			letters = append(letters, string(record.Value))
		}

		got := q.state()
		if !slices.Equal(letters, []string{"job"}) || got.GetDeadLettered() != 1 || got.GetDeadLetterError() != "" {
			t.Errorf("dead letters = %q and state = %v, want one letter and no error", letters, got)
		}
	})
}

// The dead-letter topic rejects the first two records, which must not block the third.
func TestQueueKeepsUnwritableDeadLetters(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		_, q := startJobCluster(t, 1)
		q.create(1, 1)
		q.configureMissingDeadLetterTopic()

		key := []byte("key")
		records := []client.Record{{Key: key, Value: recordValue(0, 5000)}, {Value: recordValue(1, 5000)}, {Value: key}}
		_, err := q.AppendOnce(q.ctx, "jobs", 0, records...)
		must(t, err)
		for _, job := range q.receive(3) {
			must(t, q.acknowledge(job, rejectJob))
		}

		topic := client.NewTopic{Name: "dead", Partitions: 1, Replicas: 1, Settings: map[string]string{
			"errors.deadletterqueue.group.enable": "true",
			"max.message.bytes":                   "2000",
		}}
		_, _, err = q.CreateTopicOf(q.ctx, [client.RequestIDBytes]byte{1}, topic)
		must(t, err)

		testkit.AdvanceClock(t, time.Minute)
		got := q.state()
		if got.GetDeadLettered() != 1 || got.GetDeadLetterError() == "" {
			t.Errorf("state = %v, want one dead letter and an error", got)
		}

		q.retryDead()
		q.wantJobs("0#1", "1#1")
	})
}

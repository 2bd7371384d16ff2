package node

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/client"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// rejectAll makes dead letters of the next jobs.
func (q *jobQueue) rejectAll(jobs int) {
	q.Helper()
	for _, job := range q.receive(jobs) {
		must(q, q.acknowledge(job, rejectJob))
	}
	testkit.AdvanceClock(q.T, 5*time.Second)
}

func (q *jobQueue) wantRedrive(force bool, redriven, skipped, failed int64) {
	q.Helper()
	r, err := q.Queues().Redrive(q.ctx, "q", force)
	if err != nil || r.GetRedriven() != redriven || r.GetSkipped() != skipped || r.GetFailed() != failed ||
		r.GetRemaining() != 0 {
		q.Fatalf("Redrive() = %v, %v, want %d redriven, %d skipped and %d failed", r, err, redriven, skipped, failed)
	}
}

func TestQueueRedrivesEachDeadLetterOnce(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		const jobs = 1100

		cluster, q := startJobCluster(t, 3)
		q.create(1, 3)
		q.createDeadLetterTopic()
		q.configureMissingDeadLetterTopic()

		// The job was itself a dead letter of another queue.
		header := client.Header{Key: "__dlq.errors.group", Value: []byte("upstream")}
		_, err := q.AppendOnce(q.ctx, "jobs", 0, client.Record{Key: []byte{}, Headers: []client.Header{header}})
		must(t, err)
		q.produce(jobs - 1)
		q.rejectAll(jobs)
		delay, err := q.Queues().DelayHeader(q.ctx, time.Hour)
		must(t, err)
		_, err = q.AppendOnce(q.ctx, "dead", 0, client.Record{Headers: []client.Header{delay}})
		must(t, err)

		q.wantRedrive(false, jobs, 1, 0)
		cluster.Stop(1)
		cluster.Start(1)
		q.wantRedrive(false, 0, 0, 0)

		// The progress in one dead-letter topic outlasts a redrive from another.
		_, _, err = q.CreateTopicOf(q.ctx, [client.RequestIDBytes]byte{2}, client.NewTopic{
			Name: "dead2", Partitions: 1, Replicas: 3,
			Settings: map[string]string{"errors.deadletterqueue.group.enable": "true"},
		})
		must(t, err)
		for _, topic := range []string{"dead2", "dead"} {
			q.alter(&multiraftv1.AlterQueueRequest{Settings: map[string]string{deadLetterTopicSetting: topic}})
			q.wantRedrive(false, 0, 0, 0)
		}

		job := q.receive(1)[0]
		if r := job.GetRecord(); job.GetOffset() != jobs || r.Key == nil || r.Value != nil ||
			len(r.GetHeaders()) != 1 || string(r.GetHeaders()[0].GetValue()) != "upstream" {
			t.Errorf("redriven job = %v, want a copy of the first record", job)
		}
		must(t, q.acknowledge(job, rejectJob))
		testkit.AdvanceClock(t, 5*time.Second)

		_, err = q.Queues().Create(q.ctx, "other", []string{"jobs"}, nil)
		must(t, err)
		if _, err := q.Queues().Redrive(q.ctx, "q", false); !errors.Is(err, client.InvalidArgument) {
			t.Errorf("Redrive() beside another queue = %v, want INVALID_ARGUMENT", err)
		}

		url := "http://" + cluster.Configs[2].HTTPAddr + "/v1/queues/q/redrive?force=true"
		resp, err := newHTTPClient(t, nil).Post(url, "", nil)
		must(t, err)
		body, err := io.ReadAll(resp.Body)
		must(t, errors.Join(err, resp.Body.Close()))
		if !strings.Contains(string(body), `"redriven":1,`) || q.state().GetHighWatermark() != 2*jobs+1 {
			t.Errorf("POST redrive = %s and left %v, want one more job", body, q.state())
		}
	})
}

func TestQueueRedriveRepeatsNothingAcrossPlannedStops(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		const jobs = 1500

		cluster, q := startJobCluster(t, 3)
		q.create(1, 3)
		q.createReplicatedDeadLetterTopic(3)
		q.configureMissingDeadLetterTopic()

		for node := range 3 {
			q.produce(jobs)
			q.rejectAll(jobs)

			var stop sync.WaitGroup
			stop.Go(func() {
				firstCopies := &multiraftv1.ReceiveRequest{Group: "q", Peek: true, WaitMs: 60_000}
				if _, err := q.Queues().Receive(q.ctx, firstCopies); err != nil {
					t.Error(err)
				}
				cluster.Stop(raftcore.NodeID(node + 1))
			})
			total, err := q.Queues().Redrive(q.ctx, "q", false)
			stop.Wait()
			cluster.Start(raftcore.NodeID(node + 1))

			if got := q.state().GetWaiting(); err != nil || got != jobs || total.GetRedriven() != jobs {
				t.Fatalf("Redrive() while %d stops = %v, %v with %d copies, want %d", node+1, total, err, got, jobs)
			}
			must(t, q.Queues().Reset(q.ctx, &multiraftv1.ResetQueueRequest{Group: "q", Topic: "jobs", TimeMs: -1}))
		}
	})
}

func TestQueueRedrivesNoLetterWithoutContents(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		_, q := startJobCluster(t, 1)
		q.create(1, 1)
		q.createDeadLetterTopic()
		q.alter(&multiraftv1.AlterQueueRequest{Settings: map[string]string{deadLetterTopicSetting: "dead"}})
		q.produce(1)
		q.rejectAll(1)

		q.wantRedrive(false, 0, 0, 1)
		q.wantRedrive(false, 0, 0, 1)
		q.wantNoJobFor(time.Second)
	})
}

const deadLetterTopicSetting = "errors.deadletterqueue.topic.name"

func TestQueueRefusesDeadLetterTopicThatLosesOrReturnsLetters(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		_, q := startJobCluster(t, 1)
		q.create(1, 1)
		q.createDeadLetterTopic()
		q.configureMissingDeadLetterTopic()

		alterTopic := func(topic, name, value string) {
			_, err := q.AlterTopicWith(q.ctx, topic, client.TopicChange{Settings: map[string]string{name: value}})
			must(t, err)
		}
		wantRefusal := func(topic, deadLetters, want string) {
			_, err := q.Queues().Create(q.ctx, "other", []string{topic},
				map[string]string{deadLetterTopicSetting: deadLetters})
			if !errors.Is(err, client.InvalidArgument) || !strings.Contains(fmt.Sprint(err), want) {
				t.Errorf("Create() with dead-letter topic %s = %v, want %q", deadLetters, err, want)
			}
		}

		alterTopic("jobs", "errors.deadletterqueue.group.enable", "true")
		wantRefusal("dead", "jobs", "circulate")
		alterTopic("dead", "cleanup.policy", "compact")
		wantRefusal("jobs", "dead", "compacted")

		_, err := q.AppendOnce(q.ctx, "jobs", 0, slices.Repeat([]client.Record{{Key: []byte("k")}}, 2)...)
		must(t, err)
		q.rejectAll(2)
		if state := q.state(); state.GetDead() != 2 || !strings.Contains(state.GetDeadLetterError(), "compacted") {
			t.Errorf("state = %v, want both records in place, and the cause", state)
		}
	})
}

func TestQueueKeepsForbiddenRecordsOutOfDeadLetterTopic(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		cluster, root := startJobCluster(t, 1, func(cfg *Config) {
			cfg.Authorization = true
			cfg.Admins = []string{"User:root"}
			cfg.User = "root"
			cfg.Password = "secret"
		})
		root.createDeadLetterTopic()
		must(t, root.CreateUser(root.ctx, "ada", "pw",
			client.Allow("ada", "all", "topic:dead"), client.Allow("ada", "all", "group:q")))

		owner := newJobQueue(t, openClient(t, client.Config{Addrs: clientAddrs(cluster), User: "ada", Password: "pw"}))
		_, err := owner.Queues().Create(owner.ctx, "q", nil, nil)
		must(t, err)
		owner.configureMissingDeadLetterTopic()

		_, _, err = root.CreateTopic(root.ctx, "jobs", 1, 1)
		must(t, err)
		root.alter(&multiraftv1.AlterQueueRequest{AddTopics: []string{"jobs"}})
		root.produce(1)
		root.rejectAll(1)
		if state := root.state(); state.GetDead() != 1 || !strings.Contains(state.GetDeadLetterError(), "may read") {
			t.Fatalf("state = %v, want the record in place, and the cause", state)
		}

		root.configureMissingDeadLetterTopic()
		testkit.AdvanceClock(t, 5*time.Second)
		if state := root.state(); state.GetDeadLettered() != 1 {
			t.Errorf("state after the administrator has set the topic = %v, want a dead letter", state)
		}
	})
}

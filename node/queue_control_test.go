package node

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/client/backup"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/share"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// startWorker runs a worker until the test ends.
func (q *jobQueue) startWorker(parallel int, handler client.JobHandler) {
	ctx, stop := context.WithCancel(q.ctx)
	result := make(chan error)
	go func() {
		result <- q.WorkWith(ctx, "q", client.WorkConfig{Parallel: parallel, ShutdownTimeout: -1}, handler)
	}()
	q.Cleanup(func() {
		stop()
		must(q, <-result)
	})
}

func (q *jobQueue) wantNoJobFor(wait time.Duration) {
	q.Helper()
	resp, err := q.Queues().Receive(q.ctx, &multiraftv1.ReceiveRequest{Group: "q", WaitMs: uint32(wait.Milliseconds())})
	if err != nil || len(resp.GetRecords()) > 0 {
		q.Fatalf("Receive() = %v, %v, want no record for %v", resp, err, wait)
	}
}

func TestQueueKeepsLocksInRollingRestarts(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		const jobs = 50

		cluster, q := startJobCluster(t, 3)
		q.create(1, 3)
		q.produce(jobs)

		var starts atomic.Int64
		finish := make(chan struct{})
		for range 4 {
			q.startWorker(25, func(ctx context.Context, _ client.Job) error {
				starts.Add(1)
				select {
				case <-finish:
				case <-ctx.Done():
				}
				return ctx.Err()
			})
		}

		testkit.AdvanceClock(t, 5*time.Second)
		for _, id := range slices.Concat(cluster.IDs(), cluster.IDs()) {
			must(t, cluster.Nodes[id].Handover(q.ctx))
			cluster.Stop(id)
			cluster.Start(id)
			testkit.AdvanceClock(t, 15*time.Second)
		}

		close(finish)
		testkit.AdvanceClock(t, 5*time.Second)
		if state := q.state(); starts.Load() != jobs || state.GetStartOffset() != jobs {
			t.Errorf("%d jobs started %d times, and left %v", jobs, starts.Load(), state)
		}
	})
}

func TestQueueSurvivesBrokenWorker(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		const jobs = 120

		_, q := startJobCluster(t, 1)
		q.create(1, 1)
		q.alter(&multiraftv1.AlterQueueRequest{Settings: map[string]string{"share.delivery.count.limit": "5"}})
		q.produce(jobs)

		q.startWorker(12, func(context.Context, client.Job) error {
			testkit.AdvanceClock(t, 10*time.Second)
			return nil
		})
		q.startWorker(4, func(context.Context, client.Job) error { return errors.New("broken") })

		testkit.AdvanceClock(t, 2*time.Minute)
		if state := q.state(); state.GetDead() > 5 || state.GetStartOffset() != jobs {
			t.Errorf("state = %v, want all jobs finished, and at most 5 dead", state)
		}
	})
}

func TestQueueWorkerChoosesDelayAndReason(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		_, q := startJobCluster(t, 1)
		q.create(1, 1)
		q.produce(1)

		attempts := make(chan time.Time, 2)
		q.startWorker(1, func(_ context.Context, job client.Job) error {
			attempts <- time.Now()
			if job.Attempt == 1 {
				return client.RetryAfter(time.Minute, errors.New("rate limit"))
			}
			return fmt.Errorf("%w: <b>no address\nstack", client.ErrRejectJob)
		})

		first, second := <-attempts, <-attempts
		if delay := second.Sub(first); delay < time.Minute || delay > time.Minute+3*time.Second {
			t.Errorf("delay = %v, want a minute", delay)
		}

		testkit.AdvanceClock(t, time.Second)
		state, err := q.Queues().DescribePartition(q.ctx, "q", q.state().GetTopicId(), 0)
		must(t, err)
		if r := state.GetRanges(); len(r) != 1 || r[0].GetReason() != "the job was rejected: <b>no address" {
			t.Errorf("ranges = %v, want one with the first line of the error", r)
		}
	})
}

func TestQueueRestoreKeepsDelaysAndReasons(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		_, q := startJobCluster(t, 1)
		q.create(1, 1)
		q.produce(2)
		for _, req := range []*multiraftv1.AcknowledgeRequest{
			{Action: rejectJob, Reason: "no address"},
			{Action: releaseJob, DelayMs: new((24 * time.Hour).Milliseconds())},
		} {
			req.Group, req.Receipt = "q", q.receive(1)[0].GetReceipt()
			_, err := q.Queues().AcknowledgeWith(q.ctx, req)
			must(t, err)
		}

		ranges := func() []*multiraftv1.QueueRange {
			state, err := q.Queues().DescribePartition(q.ctx, "q", q.state().GetTopicId(), 0)
			must(t, err)
			return state.GetRanges()
		}

		want := ranges()
		options := backup.RestoreOptions{Dir: q.backUp(backup.Options{})}
		q.purgeTopic("jobs")
		must(t, q.Queues().Delete(q.ctx, "q"))
		q.restore(options, "")

		q.wantNoJobFor(5 * time.Second)
		if got := ranges(); len(got) != 2 || got[0].GetReason() != "no address" ||
			got[1].GetRetryMs() != want[1].GetRetryMs() || !got[1].GetIsScheduled() {
			t.Errorf("restored ranges = %v, want %v", got, want)
		}
	})
}

func TestQueueRestoreKeepsApprovalOfDeadLetters(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		_, q := startJobCluster(t, 1)
		q.create(1, 1)
		q.createDeadLetterTopic()
		q.alter(&multiraftv1.AlterQueueRequest{
			Settings: map[string]string{share.ConfigDeadLetterTopic: "dead", share.ConfigDeadLetterContents: "true"},
		})
		_, _, err := q.CreateTopic(q.ctx, "later", 1, 1)
		must(t, err)
		q.alter(&multiraftv1.AlterQueueRequest{AddTopics: []string{"later"}})

		options := backup.RestoreOptions{Dir: q.backUp(backup.Options{}), Topics: []string{"jobs", "later"}}
		q.purgeTopic("jobs")
		q.purgeTopic("later")
		must(t, q.Queues().Delete(q.ctx, "q"))
		q.restore(options, "")

		queues, err := q.Queues().List(q.ctx)
		must(t, err)
		if topics := queues[0].GetTopics(); len(topics) != 2 ||
			topics[0].GetDeadLettersUnapproved() || !topics[1].GetDeadLettersUnapproved() {
			t.Errorf("restored topics = %v, want only the later one unapproved", topics)
		}
	})
}

func TestQueueDeliversDueJobBehindDelayedOnes(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		const batches, batchRecords = 50, 1000

		cluster, q := startJobCluster(t, 1)
		q.create(1, 1)
		header, err := q.Queues().DelayHeader(q.ctx, time.Minute)
		must(t, err)

		delayed := client.Record{Headers: []client.Header{header}}
		for range batches {
			_, err := q.AppendOnce(q.ctx, "jobs", 0, slices.Repeat([]client.Record{delayed}, batchRecords)...)
			must(t, err)
		}
		_, err = q.AppendOnce(q.ctx, "jobs", 0, delayed, client.Record{})
		must(t, err)

		due := q.receive(1)[0]
		must(t, q.acknowledge(due, acceptJob))
		if state := q.state(); due.GetOffset() != batches*batchRecords+1 || state.GetDelayed() != due.GetOffset() {
			t.Fatalf("received offset %d and left %v, want the last record, and all others delayed",
				due.GetOffset(), state)
		}

		cluster.Stop(1)
		cluster.Start(1)
		q.wantNoJobFor(40 * time.Second)

		testkit.AdvanceClock(t, 20*time.Second)
		if job := q.receive(1)[0]; job.GetOffset() != 0 || job.GetAttempt() != 1 {
			t.Errorf("first delayed job = %v, want attempt 1 of offset 0", job)
		}
	})
}

func TestQueueJobWithInvalidDelayIsDead(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		const invalidJobs = 3000

		cluster, q := startJobCluster(t, 1)
		q.create(1, 1)
		invalid := client.Record{Headers: []client.Header{{Key: "multiraft.delay", Value: []byte("600000")}}}
		_, err := q.AppendOnce(q.ctx, "jobs", 0, append(slices.Repeat([]client.Record{invalid}, invalidJobs),
			client.Record{})...)
		must(t, err)

		plain := q.receive(1)[0]
		must(t, q.acknowledge(plain, acceptJob))
		if state := q.state(); plain.GetOffset() != invalidJobs || state.GetDead() != invalidJobs {
			t.Fatalf("received offset %d and left %v, want the last record, and all others dead", plain.GetOffset(),
				state)
		}

		resp, err := q.Queues().DescribePartition(q.ctx, "q", q.state().GetTopicId(), 0)
		if err != nil || !strings.Contains(resp.String(), "the header multiraft.delay is neither") {
			t.Errorf("Describe() = %v, %v, want a reason that names the header", resp, err)
		}

		_, err = q.Queues().RetryDead(q.ctx, &multiraftv1.RetryDeadRecordsRequest{Group: "q",
			TopicId: q.state().GetTopicId()})
		must(t, err)
		cluster.Stop(1)
		cluster.Start(1)
		if job := q.receive(1)[0]; job.GetOffset() != 0 || job.GetAttempt() != 1 || q.state().GetDead() != 0 {
			t.Errorf("after the retry: received %v and left %v, want attempt 1 of offset 0, and none dead", job,
				q.state())
		}
	})
}

func TestQueueDeadLetterHasReasonButNoDelay(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		_, q := startJobCluster(t, 1)
		q.create(1, 1)
		q.createDeadLetterTopic()
		q.configureMissingDeadLetterTopic()

		header, err := q.Queues().DelayHeader(q.ctx, time.Second)
		must(t, err)
		_, err = q.AppendOnce(q.ctx, "jobs", 0, client.Record{Headers: []client.Header{header}})
		must(t, err)
		_, err = q.Queues().AcknowledgeWith(q.ctx, &multiraftv1.AcknowledgeRequest{
			Group: "q", Receipt: q.receive(1)[0].GetReceipt(), Action: rejectJob, Reason: "no address",
		})
		must(t, err)

		settings := map[string]string{"share.auto.offset.reset": "earliest"}
		_, err = q.Queues().Create(q.ctx, "dlq", []string{"dead"}, settings)
		must(t, err)
		resp, err := q.Queues().Receive(q.ctx, &multiraftv1.ReceiveRequest{Group: "dlq", WaitMs: 10_000})
		text := resp.String()
		if err != nil || !strings.Contains(text, "no address") || strings.Contains(text, header.Key) {
			t.Errorf("dead letter = %v, %v, want the reason and no delay header", resp, err)
		}
	})
}

func TestQueueIgnoresTopicOfStrayConsumer(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		cluster, q := startJobCluster(t, 1)
		q.create(1, 1)
		_, _, err := q.CreateTopic(q.ctx, "customers", 1, 1)
		must(t, err)

		service := multiraftv1.NewQueueServiceClient(cluster.Nodes[1].grpcServices.Inside())
		_, err = service.SubscribeQueue(access.ContextWithCaller(q.ctx, access.Caller{Node: 1}),
			&multiraftv1.SubscribeQueueRequest{Group: "q", Topics: []string{"customers"}})
		must(t, err)
		_, err = q.AppendOnce(q.ctx, "customers", 0, client.Record{})
		must(t, err)
		q.wantNoJobFor(5 * time.Second)

		must(t, q.Queues().Reset(q.ctx, &multiraftv1.ResetQueueRequest{Group: "q", Topic: "customers"}))
		q.wantNoJobFor(5 * time.Second)

		options := backup.RestoreOptions{Dir: q.backUp(backup.Options{})}
		q.purgeTopic("customers")
		q.purgeTopic("jobs")
		must(t, q.Queues().Delete(q.ctx, "q"))
		q.restore(options, "")
		q.wantNoJobFor(5 * time.Second)

		_, err = q.Queues().Create(q.ctx, "q", []string{"jobs"}, map[string]string{"share.delivery.count.limit": "7"})
		must(t, err)
		q.alter(&multiraftv1.AlterQueueRequest{AddTopics: []string{"customers"}})
		if job := q.receive(1)[0]; job.GetTopic() != "customers" {
			t.Errorf("job = %v, want one of the added topic", job)
		}
	})
}

func TestQueueReportsRecreatedTopic(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		_, q := startJobCluster(t, 1)
		q.create(1, 1)
		q.purgeTopic("jobs")
		_, _, err := q.CreateTopic(q.ctx, "jobs", 1, 1)
		must(t, err)

		described, err := q.Queues().Describe(q.ctx, "q")
		must(t, err)
		received, err := q.Queues().Receive(q.ctx, &multiraftv1.ReceiveRequest{Group: "q"})
		must(t, err)

		got := slices.Concat(described.GetQueue().GetRecreatedTopics(), received.GetRecreatedTopics())
		if !slices.Equal(got, []string{"jobs", "jobs"}) {
			t.Errorf("recreated topics of Describe and Receive = %q, want jobs in both", got)
		}

		reset := &multiraftv1.ResetQueueRequest{Group: "q", Topic: "jobs", ConsumersOnly: true}
		must(t, q.Queues().Reset(q.ctx, reset))
		received, err = q.Queues().Receive(q.ctx, &multiraftv1.ReceiveRequest{Group: "q"})
		if err != nil || len(received.GetRecreatedTopics()) != 1 {
			t.Errorf("Receive() after a consumer has followed the topic = %v, %v, want the warning", received, err)
		}
	})
}

func TestQueueControlOverHTTP(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		cluster, q := startJobCluster(t, 1)
		q.create(1, 1)
		q.produce(1)

		httpClient := newHTTPClient(t, nil)
		post := func(path, body string, want int) {
			url := "http://" + cluster.Configs[1].HTTPAddr + "/v1/queues/q/" + path
			resp, err := httpClient.Post(url, "", strings.NewReader(body))
			if err != nil || resp.Body.Close() != nil || resp.StatusCode != want {
				t.Errorf("POST %s = %v, %v, want status %d", path, resp, err, want)
			}
		}

		post("pause", "", http.StatusNoContent)
		_, openFilesMax := memoryAndOpenFileLimits()
		var idle sync.WaitGroup
		for range min(100, httpReceiveLimit(openFilesMax)) {
			idle.Go(func() { post("receive?wait=5s", "", http.StatusNoContent) })
		}
		idle.Wait()
		post("resume", "", http.StatusNoContent)

		receipt := q.receive(1)[0].GetReceipt()
		post("return?delay=soon", receipt, http.StatusBadRequest)
		post("return?delay=400d", receipt, http.StatusBadRequest)
		post("return?delay=20s", receipt, http.StatusNoContent)
		q.wantNoJobFor(15 * time.Second)
		q.wantJobs("0#1")
	})
}

func TestQueueStartsByRecordTimestamp(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		_, q := startJobCluster(t, 1)
		_, _, err := q.CreateTopic(q.ctx, "jobs", 1, 1)
		must(t, err)
		_, err = q.AppendOnce(q.ctx, "jobs", 0,
			client.Record{TimestampMillis: time.Now().Add(-2 * time.Hour).UnixMilli()},
			client.Record{TimestampMillis: time.Now().UnixMilli()})
		must(t, err)

		settings := map[string]string{"share.auto.offset.reset": "by_duration:PT1H"}
		_, err = q.Queues().Create(q.ctx, "q", []string{"jobs"}, settings)
		must(t, err)
		q.wantJobs("1#1")
	})
}

func TestQueueWithoutWorkersFindsDelayedJob(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		_, q := startJobCluster(t, 1)
		q.create(1, 1)
		header, err := q.Queues().DelayHeader(q.ctx, time.Hour)
		must(t, err)
		_, err = q.AppendOnce(q.ctx, "jobs", 0, client.Record{Headers: []client.Header{header}})
		must(t, err)

		testkit.AdvanceClock(t, 5*time.Second)
		if state := q.state(); state.GetDelayed() != 1 || state.GetDueMs() < time.Now().UnixMilli() {
			t.Errorf("state = %v, want a delayed job that is not due", state)
		}
	})
}

func TestPausedQueueSkipsTransactionMarker(t *testing.T) {
	runQueueIntegration(t, func(t *testing.T) {
		_, q := startJobCluster(t, 1)
		q.create(1, 1)
		transactor, err := q.NewTransactor(q.ctx, "producer", client.TransactorConfig{})
		must(t, err)
		must(t, transactor.Do(q.ctx, func(tx *client.Tx) error {
			_, err := tx.Append(q.ctx, "jobs", 0, client.Record{})
			return err
		}))
		transactor.Close()

		job := q.receive(1)[0]
		q.alter(&multiraftv1.AlterQueueRequest{Settings: map[string]string{"share.delivery.paused": "true"}})
		must(t, q.acknowledge(job, acceptJob))
		testkit.AdvanceClock(t, 5*time.Second)
		if state := q.state(); state.GetHighWatermark() != 2 || state.GetWaiting() != 0 {
			t.Errorf("state = %v, want a record and a marker, and nothing waiting", state)
		}
	})
}

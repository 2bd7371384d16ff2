package mirror

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/internal/queuecontrol"
	"github.com/multiraftd/multiraftd/internal/safety"
	"github.com/multiraftd/multiraftd/mirror/clusters"
	"github.com/multiraftd/multiraftd/mirror/copier"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/share"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func (c *testCluster) createQueueAtStart(name string, topics ...string) {
	c.t.Helper()
	_, err := c.Queues().Create(c.t.Context(), name, topics, map[string]string{"share.auto.offset.reset": "earliest"})
	testkit.Must(c.t, err)
}

func (c *testCluster) alterQueue(req *multiraftv1.AlterQueueRequest) {
	c.t.Helper()
	_, err := c.Queues().Alter(c.t.Context(), req)
	testkit.Must(c.t, err)
}

// finishJobs accepts jobs until it has the given number, or none arrives. It returns their values, sorted.
func (c *testCluster) finishJobs(queue string, count int) (values []string) {
	c.t.Helper()
	for len(values) < count {
		resp, err := c.Queues().Receive(c.t.Context(), &multiraftv1.ReceiveRequest{Group: queue, WaitMs: 3000})
		testkit.Must(c.t, err)
		if len(resp.GetRecords()) == 0 {
			break
		}

		job := resp.GetRecords()[0]
		_, err = c.Queues().Acknowledge(c.t.Context(), queue, job.GetReceipt(),
			multiraftv1.AcknowledgeAction_ACKNOWLEDGE_ACTION_ACCEPT)
		testkit.Must(c.t, err)
		values = append(values, string(job.GetRecord().GetValue()))
	}
	return slices.Sorted(slices.Values(values))
}

func (c *testCluster) wantJobs(queue string, want ...string) {
	c.t.Helper()
	if got := c.finishJobs(queue, len(want)+1); !slices.Equal(got, want) {
		c.t.Fatalf("jobs of queue %s = %q, want %q", queue, got, want)
	}
}

// awaitQueue waits for a state of the queue "jobs", whose description is nil if it does not exist.
func (c *testCluster) awaitQueue(what string, holds func(*multiraftv1.DescribeQueueResponse) bool) {
	c.t.Helper()
	c.Await(what, func() error {
		described, err := c.Queues().Describe(c.t.Context(), "jobs")
		if err != nil && !errors.Is(err, client.UnknownQueue) {
			return err
		}
		if !holds(described) {
			return fmt.Errorf("queue = %v", described)
		}
		return nil
	})
}

// awaitStart waits until the queue "jobs" has a start offset in partition 0 of "orders".
func (c *testCluster) awaitStart(want int64) {
	c.t.Helper()
	c.awaitQueue(fmt.Sprint("the queue starts at ", want), func(q *multiraftv1.DescribeQueueResponse) bool {
		return slices.ContainsFunc(q.GetPartitions(), func(p *multiraftv1.QueuePartition) bool {
			return p.GetTopic() == "orders" && p.GetPartition() == 0 && p.GetStartOffset() == want
		})
	})
}

// The queue has Kafka's default position, which would skip all copied jobs.
func TestQueueSurvivesLossOfSource(t *testing.T) {
	withScene(t, func(s *scene) {
		s.old.createTopic("unread", 1)
		s.wait(2 * time.Second)
		settings := map[string]string{"share.delivery.count.limit": "9"}
		s.old.alterQueue(&multiraftv1.AlterQueueRequest{Group: "jobs", Create: true, Settings: settings})
		s.old.alterQueue(&multiraftv1.AlterQueueRequest{Group: "jobs", AddTopics: []string{"orders", "unread"}})

		s.old.Produce("orders", "finished", "waiting")
		s.old.finishJobs("jobs", 1)
		s.old.Produce("unread", "never fetched")
		delay := client.Header{Key: share.DelayHeader, Value: []byte("5m")}
		_, err := s.old.AppendOnce(s.t.Context(), "orders", 0,
			client.Record{Value: []byte("delayed"), Headers: []client.Header{delay}})
		testkit.Must(s.t, err)

		s.here.AwaitCopyOf(s.old, "orders")
		s.here.AwaitCopyOf(s.old, "unread")
		s.here.awaitStart(3)
		s.here.awaitQueue("the queue is complete", func(q *multiraftv1.DescribeQueueResponse) bool {
			topics := q.GetQueue().GetTopics()
			return len(topics) == 2 && topics[0].GetAwaitsPromotion() &&
				maps.Equal(q.GetQueue().GetSettings(), settings)
		})
		s.here.wantJobs("jobs")

		s.stop()
		s.old.Nodes.Stop(1)
		s.force()
		s.here.wantJobs("jobs", "never fetched", "waiting")
		s.wait(5 * time.Minute)
		s.here.wantJobs("jobs", "delayed")
	})
}

// A job's output may be behind an open transaction. The copy must exist meanwhile, and repeat the job.
func TestQueueStartWaitsForOutput(t *testing.T) {
	withScene(t, func(s *scene) {
		s.old.createTopic("output", 1)
		s.here.AwaitCopyOf(s.old, "output")
		s.stop()
		end := s.old.beginTransaction("output", "open")
		s.old.createQueueAtStart("jobs", "orders")
		s.old.finishJobs("jobs", 2)

		s.run(copier.Config{})
		s.wait(4 * copier.RoundInterval)
		s.here.awaitStart(0)

		end(kgo.TryCommit)
		s.here.awaitStart(2)
	})
}

func TestQueueFollowsChangesAtSource(t *testing.T) {
	withScene(t, func(s *scene) {
		s.old.createTopic("other", 1)
		s.old.createQueueAtStart("jobs", "orders", "other")
		s.old.finishJobs("jobs", 2)
		s.here.awaitStart(2)

		reset := &multiraftv1.ResetQueueRequest{Group: "jobs", Topic: "orders", Offsets: map[uint32]int64{0: 1}}
		testkit.Must(s.t, s.old.Queues().Reset(s.t.Context(), reset))
		s.here.awaitStart(1)

		_, _, err := s.old.CreateTopicOf(s.t.Context(), client.NewRequestID(), client.NewTopic{
			Name: "dlq", Partitions: 1, Replicas: 1,
			Settings: map[string]string{"errors.deadletterqueue.group.enable": "true"},
		})
		testkit.Must(s.t, err)
		settings := map[string]string{share.ConfigDeadLetterTopic: "dlq"}
		s.old.alterQueue(&multiraftv1.AlterQueueRequest{
			Group: "jobs", Settings: settings, RemoveTopics: []string{"other"},
			RemoveSettings: slices.Sorted(maps.Keys(queuecontrol.WithDefaults(nil))),
		})
		s.here.awaitQueue("the queue is altered", func(q *multiraftv1.DescribeQueueResponse) bool {
			return len(q.GetQueue().GetTopics()) == 1 && maps.Equal(q.GetQueue().GetSettings(), settings)
		})

		subscribe := &multiraftv1.ResetQueueRequest{Group: "jobs", Topic: "other", ConsumersOnly: true}
		testkit.Must(s.t, s.old.Queues().Reset(s.t.Context(), subscribe))
		for _, consumersOnly := range []bool{true, false} {
			s.here.awaitQueue("the same workers get the topic", func(q *multiraftv1.DescribeQueueResponse) bool {
				topics := q.GetQueue().GetTopics()
				return len(topics) == 2 && topics[1].GetConsumersOnly() == consumersOnly
			})
			s.old.alterQueue(&multiraftv1.AlterQueueRequest{Group: "jobs", AddTopics: []string{"other"}})
		}

		testkit.Must(s.t, s.old.Queues().Delete(s.t.Context(), "jobs"))
		s.here.awaitQueue("the queue is deleted", func(q *multiraftv1.DescribeQueueResponse) bool { return q == nil })
	})
}

func TestPromoteCopiesQueueWithoutCopier(t *testing.T) {
	withScene(t, func(s *scene) {
		s.stop()
		s.old.createQueueAtStart("my jobs", "orders")
		s.old.finishJobs("my jobs", 1)
		if checked := s.runCheck(CheckConfig{}); checked.Queues != 1 || len(checked.Problems) > 0 {
			s.t.Fatalf("Check() = %+v, want one queue and no problem", checked)
		}

		s.mustPromote()
		s.here.wantJobs("my jobs", "b")

		late := &multiraftv1.ResetQueueRequest{Group: "my jobs", Topic: "orders", OnlyIfFollowing: true}
		wantErrorWith(s.t, s.here.Queues().Reset(s.t.Context(), late), "does not follow")
		wantFinding(s.t, s.here.goBack(s.old, 0, 0).Notes, "queue my jobs")
	})
}

// A queue that exists only here works on a mirror, and one of another application is left alone.
func TestQueueOfTargetIsUntouched(t *testing.T) {
	withScene(t, func(s *scene) {
		s.here.createQueueAtStart("audit", "orders")
		s.here.createTopic("own", 1)
		s.here.Produce("own", "own job")
		s.here.createQueueAtStart("jobs", "own")
		s.old.createQueueAtStart("jobs", "orders")

		s.awaitFinding("has a queue of that name, which reads other topics")
		s.wantRefusal("queue jobs cannot be copied", "--no-queues")
		s.here.wantJobs("audit", "a", "b")
		s.here.wantJobs("jobs", "own job")
	})
}

// takeQueueName gives a consumer group here the name of a queue at the source.
func (s *scene) takeQueueName() {
	s.here.commit("jobs", 0)
	s.old.createQueueAtStart("jobs", "orders")
	s.awaitFinding(safety.FixOrOmitQueue.For("jobs"))
	s.here.awaitProblem("queue jobs cannot be copied")
	wantText(s.t, s.forceDryRun().Obstacles, "queue jobs cannot be copied")
	s.wantRefusal("queue jobs cannot be copied", safety.FixOrOmitQueue.For("jobs"))
}

// createOwnQueue creates a queue in both clusters that no copier copies. It starts at the end here.
func (s *scene) createOwnQueue() {
	s.run(copier.Config{Omissions: clusters.Omissions{NoQueues: true}})
	s.old.createQueueAtStart("jobs", "orders")
	s.wait(2 * time.Second)
	s.here.createQueue("jobs")
	s.wantRefusal(safety.CopyOrOmitQueue.For("jobs"))
}

func TestQueueKeepsApprovalOfDeadLetters(t *testing.T) {
	withScene(t, func(s *scene) {
		s.old.createTopic("unapproved", 1)
		_, err := s.old.Queues().Create(s.t.Context(), "jobs", []string{"orders"}, map[string]string{
			share.ConfigDeadLetterTopic: "dlq.jobs", "errors.deadletterqueue.copy.record.enable": "true",
		})
		testkit.Must(s.t, err)
		s.old.alterQueue(&multiraftv1.AlterQueueRequest{Group: "jobs", AddTopics: []string{"unapproved"}})

		s.here.awaitQueue("only the first topic is approved", func(q *multiraftv1.DescribeQueueResponse) bool {
			topics := q.GetQueue().GetTopics()
			return len(topics) == 2 && !topics[0].GetDeadLettersUnapproved() && topics[1].GetDeadLettersUnapproved()
		})
	})
}

// rejectFirstJob creates the queue "jobs", in which the first record of "orders" is dead and the second finished.
func (c *testCluster) rejectFirstJob() {
	c.t.Helper()
	c.createQueueAtStart("jobs", "orders")
	resp, err := c.Queues().Receive(c.t.Context(), &multiraftv1.ReceiveRequest{Group: "jobs", WaitMs: 3000})
	testkit.Must(c.t, err)

	_, err = c.Queues().Acknowledge(c.t.Context(), "jobs", resp.GetRecords()[0].GetReceipt(),
		multiraftv1.AcknowledgeAction_ACKNOWLEDGE_ACTION_REJECT)
	testkit.Must(c.t, err)
	c.finishJobs("jobs", 1)
}

const deadRecordsObstacle = "queue jobs would lose its dead records in topic orders"

func TestQueueDeadRecordsBlockPromotion(t *testing.T) {
	for name, remedy := range map[string]func(*scene) (wantJobs []string){
		"retry": func(s *scene) []string {
			_, err := s.old.Queues().RetryDead(s.t.Context(),
				&multiraftv1.RetryDeadRecordsRequest{Group: "jobs", TopicId: s.old.describe("orders").GetTopicId()})
			testkit.Must(s.t, err)
			return []string{"a", "b"}
		},
		"reset": func(s *scene) []string {
			reset := &multiraftv1.ResetQueueRequest{Group: "jobs", Topic: "orders", Offsets: map[uint32]int64{0: 2}}
			testkit.Must(s.t, s.old.Queues().Reset(s.t.Context(), reset))
			return nil
		},
		"dead-letter topic": func(s *scene) []string {
			_, _, err := s.old.CreateTopicOf(s.t.Context(), client.NewRequestID(), client.NewTopic{
				Name: "dlq", Partitions: 1, Replicas: 1,
				Settings: map[string]string{"errors.deadletterqueue.group.enable": "true"},
			})
			testkit.Must(s.t, err)
			s.old.alterQueue(&multiraftv1.AlterQueueRequest{
				Group: "jobs", Settings: map[string]string{share.ConfigDeadLetterTopic: "dlq"},
			})

			s.wait(time.Minute)
			if end := s.here.describe("dlq").GetPartitions()[0].GetHighWatermark(); end != 1 {
				s.t.Errorf("the copy of the dead-letter topic has %d records, want 1", end)
			}
			return nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			withScene(t, func(s *scene) {
				s.old.rejectFirstJob()
				s.here.awaitStart(2)
				s.wantRefusal(deadRecordsObstacle, "mrctl queue retry")

				want := remedy(s)
				s.mustPromote()
				s.here.wantJobs("jobs", want...)
			})
		})
	}
}

// Dead records are normal in a primary, so they must not make its standby unhealthy.
func TestQueueDeadRecordsAreListedByForce(t *testing.T) {
	testkit.Integration(t)
	withTwoClusters(t, 1, func(t *testing.T, old, here *testCluster) {
		s := newScene(t, old, here)
		old.Produce("orders", "a", "b")
		old.rejectFirstJob()
		wantFinding(t, s.runCheck(CheckConfig{}).Problems, deadRecordsObstacle)

		s.run(copier.Config{})
		here.awaitStart(2)
		s.wait(2 * copier.RoundInterval)
		here.awaitNoProblem()
		wantFinding(t, s.runCheck(CheckConfig{}).Problems, deadRecordsObstacle)

		old.Nodes.Stop(1)
		s.stop()
		s.wait(5 * time.Second)
		preview, err := ForcePromote(t.Context(), here.Client, PromoteConfig{DryRun: true})
		testkit.Must(t, err)
		wantText(t, preview.Obstacles, deadRecordsObstacle)

		s.wait(2 * time.Minute) // the report is now too old for the health check
		wantText(t, s.force().Obstacles, deadRecordsObstacle)
	})
}

func TestQueueDeadRecordsUnknownWithoutReport(t *testing.T) {
	topics := []*multiraftv1.MirroredTopic{{Name: "orders"}}
	wantText(t, reportedRisks(topics, nil, true, nil), "queues may lose dead records")
	wantText(t, reportedRisks(topics, nil, true, nil), "source topics may not be mirrored")
}

func TestQueueDeadRecordsHideNoLag(t *testing.T) {
	withScene(t, func(s *scene) {
		s.old.rejectFirstJob()
		s.here.awaitStart(2)
		s.stop()
		s.old.Produce("orders", "uncopied")

		result, err := ForcePromoteWithSource(s.t.Context(), s.here.withSource(s.old), s.cfg)
		testkit.Must(s.t, err)
		wantText(s.t, result.Obstacles, deadRecordsObstacle)
		wantText(s.t, result.Obstacles, "orders lacks records")
	})
}

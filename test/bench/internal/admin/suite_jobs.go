package admin

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"os/exec"
	"strings"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/client"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

const (
	workerCount     = 50
	jobPartitions   = 4
	jobsPerFetch    = 500
	fetchWaitMillis = 5
)

// In jobSuite, each operation drains a new queue on the same topic.
var jobSuite = suite{
	name: "jobs", unit: "jobs", smallSize: 200,
	grow: func(ctx context.Context, f *fixture, _ int) error {
		return f.useNewTopic(ctx, jobPartitions, max(1, f.size/jobPartitions))
	},
	cases: []benchCase{
		{name: "ShareFetch/500-jobs", alsoSends: []string{"ShareAcknowledge"}, plan: drainWithShareConsumers},
		{name: "client.worker/50-workers", peer: shareConsumers, plan: draining(goWorkerOp)},
		{name: "http.worker/50-workers", peer: shareConsumers, plan: draining(func(f *fixture, queue string) operation {
			return operation{run: f.inWorkers(func(ctx context.Context) error { return f.doJobOverHTTP(ctx, queue) })}
		})},
		{name: "mrctl.queue-work/50-workers", peer: floor("floor.start-commands"), plan: draining(commandWorkerOp)},
		{name: "floor.start-commands", isFloor: true, plan: startCommands},
	},
}

var shareConsumers = onKafka("ShareFetch/500-jobs")

// draining plans each repetition for a new queue, and checks that the operation finishes all jobs.
func draining(plan func(f *fixture, queue string) operation) func(*fixture) operation {
	return func(f *fixture) operation {
		return fresh(func() operation {
			queue := f.uniqueName("jobs")
			return plan(f, queue).withSetup(f.createQueueOp(queue).do).
				withCleanup(f.isDrainedOp(queue).do, f.deleteQueueOp(queue).do)
		})
	}
}

func (f *fixture) isDrainedOp(queue string) operation {
	return inspectedRPCOp(f.rpc().DescribeQueue, &multiraftv1.DescribeQueueRequest{Group: queue},
		func(r *multiraftv1.DescribeQueueResponse) error {
			var finished int64
			for _, p := range r.GetPartitions() {
				finished += p.GetStartOffset() - p.GetDead()
			}
			return checkCount("finished jobs", int(finished), f.recordCount)
		})
}

// inWorkers returns a step that runs job once per record of f.topic, on workerCount goroutines.
func (f *fixture) inWorkers(job step) step {
	return func(ctx context.Context) error {
		var started atomic.Int64
		worker := func(ctx context.Context) error {
			for started.Add(1) <= int64(f.recordCount) {
				if err := job(ctx); err != nil {
					return err
				}
			}
			return nil
		}
		return concurrently(generate(workerCount, func(int) step { return worker })...)(ctx)
	}
}

func (f *fixture) doJobOverHTTP(ctx context.Context, queue string) error {
	job, err := f.sendHTTP(ctx, http.MethodPost, "/v1/queues/"+queue+"/receive?wait=30s", nil)
	if err != nil {
		return err
	}
	if len(job) == 0 {
		return errors.New("receiving over HTTP: no job arrived")
	}

	_, err = f.sendHTTP(ctx, http.MethodPost, "/v1/queues/"+queue+"/accept", job)
	return err
}

// goWorkerOp is timed until all jobs are acknowledged.
func goWorkerOp(f *fixture, queue string) operation {
	var handled atomic.Int64
	work := func(ctx context.Context) error {
		c, err := client.Open(client.Config{Addrs: strings.Split(f.Nodes.ClientAddrsFlagValue(), ",")})
		if err != nil {
			return err
		}

		err = c.WorkWith(ctx, queue, client.WorkConfig{Parallel: workerCount}, func(context.Context, client.Job) error {
			handled.Add(1)
			return nil
		})
		return errors.Join(err, c.Close())
	}

	allHandled := func(context.Context) error { return checkCount("jobs", int(handled.Load()), f.recordCount) }
	return backgroundOp(work, poll(time.Millisecond, sequence(allHandled, f.isDrainedOp(queue).do)))
}

// commandWorkerOp runs `mrctl queue work` with a command that does nothing.
func commandWorkerOp(f *fixture, queue string) operation {
	return f.mrctlUntilOp(f.isDrainedOp(queue).do,
		"queue", "work", queue, "--parallel", fmt.Sprint(workerCount), "--", "true")
}

func startCommands(f *fixture) operation {
	start := func(ctx context.Context) error { return exec.CommandContext(ctx, "true").Run() }
	return operation{run: f.inWorkers(start)}
}

// drainWithShareConsumers uses one share consumer per partition.
func drainWithShareConsumers(f *fixture) operation {
	var sessions []*shareSession
	drain := func(s *shareSession) step {
		return func(ctx context.Context) error {
			for s.acceptedCount < f.recordCount/jobPartitions {
				if err := s.doJobs(ctx, jobsPerFetch); err != nil {
					return err
				}
			}
			return nil
		}
	}

	return operation{
		before: func(ctx context.Context) (err error) {
			sessions, err = f.openShareSessions(ctx, jobPartitions)
			return err
		},
		run: func(ctx context.Context) error { return concurrently(convert(sessions, drain)...)(ctx) },
		after: func(ctx context.Context) error {
			return sequence(convert(sessions, func(s *shareSession) step { return s.close })...)(ctx)
		},
	}
}

// shareSession is a share consumer of one partition. It sends no heartbeats, because a partition
// leader does not check the membership.
type shareSession struct {
	leader        *kgo.Broker
	queue, member string
	topicID       [16]byte
	partition     int32
	epoch         int32
	acceptedCount int
}

// openShareSessions creates a queue on f.topic, and returns a session for each partition.
func (f *fixture) openShareSessions(ctx context.Context, partitions int) ([]*shareSession, error) {
	queue := f.uniqueName("share")
	if err := eventually(f.rewindQueueOp(queue, partitions).do)(ctx); err != nil {
		return nil, err
	}

	clients, err := f.clients(partitions)
	if err != nil {
		return nil, err
	}

	described, err := f.describeTopics(ctx, f.topic)
	if err != nil {
		return nil, err
	}
	return convert(described[0].Partitions, func(p kmsg.MetadataResponseTopicPartition) *shareSession {
		return &shareSession{
			leader: clients[p.Partition].Broker(int(p.Leader)), queue: queue, member: rand.Text(),
			topicID: f.kafkaTopicID, partition: p.Partition,
		}
	}), nil
}

func (s *shareSession) toLeader(request kmsg.Request) requestBuilder {
	return func(context.Context) ([]addressedRequest, error) {
		s.epoch++
		return []addressedRequest{{s.leader, request}}, nil
	}
}

// doJobs fetches up to jobsMax jobs and accepts them. The first fetch on Kafka can return none.
func (s *shareSession) doJobs(ctx context.Context, jobsMax int32) error {
	const recordLimitMode, accept = 1, 1
	fetch := kmsg.NewPtrShareFetchRequest()
	fetch.GroupID, fetch.MemberID, fetch.ShareSessionEpoch = &s.queue, &s.member, s.epoch
	fetch.MaxWaitMillis, fetch.MinBytes = fetchWaitMillis, 1
	fetch.MaxRecords, fetch.BatchSize, fetch.ShareAcquireMode = jobsMax, jobsMax, recordLimitMode
	fetch.Topics = []kmsg.ShareFetchRequestTopic{
		{TopicID: s.topicID, Partitions: []kmsg.ShareFetchRequestTopicPartition{{Partition: s.partition}}},
	}

	acquired, err := ask[kmsg.ShareFetchResponseTopicPartitionAcquiredRecord](ctx, 0, s.toLeader(fetch))
	if err != nil || len(acquired) == 0 {
		return err
	}

	partition := kmsg.ShareAcknowledgeRequestTopicPartition{Partition: s.partition}
	for _, r := range acquired {
		s.acceptedCount += int(r.LastOffset - r.FirstOffset + 1)
		partition.AcknowledgementBatches = append(partition.AcknowledgementBatches,
			kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch{
				FirstOffset: r.FirstOffset, LastOffset: r.LastOffset, AcknowledgeTypes: []int8{accept},
			})
	}

	return kafkaOp[kmsg.ShareAcknowledgeResponseTopicPartition](1, s.toLeader(&kmsg.ShareAcknowledgeRequest{
		GroupID: &s.queue, MemberID: &s.member, ShareSessionEpoch: s.epoch,
		Topics: []kmsg.ShareAcknowledgeRequestTopic{
			{TopicID: s.topicID, Partitions: []kmsg.ShareAcknowledgeRequestTopicPartition{partition}},
		},
	})).do(ctx)
}

func (s *shareSession) close(ctx context.Context) error {
	request := &kmsg.ShareAcknowledgeRequest{GroupID: &s.queue, MemberID: &s.member, ShareSessionEpoch: leaveEpoch}
	return kafkaOp[kmsg.ShareAcknowledgeResponse](1, s.toLeader(request)).do(ctx)
}

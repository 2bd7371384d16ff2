package admin

import (
	"context"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

const receivedJobsMax = 1000 // per call of Receive, AcknowledgeBatch and RedriveDeadLetters

// In batchSuite, the topic has one partition with one batch, which has about 1 MB at the large size.
var batchSuite = suite{
	name: "batches", unit: "jobs in one batch", smallSize: 480,
	grow: func(ctx context.Context, f *fixture, _ int) error {
		if err := f.useNewTopic(ctx, 1, 0); err != nil {
			return err
		}

		f.recordCount = f.size
		raiseLimit := f.alterSettingOp([]string{f.topic}, "max.message.bytes", func() any { return 8 << 20 })
		appendBatch := f.produceOp([]string{f.topic}, 1, encodeBatch(f.size, nil))
		return sequence(raiseLimit.do, appendBatch.do)(ctx)
	},
	cases: []benchCase{
		{name: "ShareFetch/one-job", alsoSends: []string{"ShareAcknowledge"}, isFlat: true, plan: fetchOneJob},
		{
			name: "rpc.Receive/one-job", alsoSends: []string{"rpc.Acknowledge"}, isFlat: true,
			peer: onKafka("ShareFetch/one-job"), plan: receiveOneJob,
		},
		{name: "rpc.AcknowledgeBatch/tenth", peer: writeFloor, plan: acknowledgeBatch},
		{name: "rpc.RestoreQueuePartition", peer: writeFloor, plan: withDeadRecords(func(d deadRecords) operation {
			return d.restoreOp().withCleanup(d.describeOp().do)
		})},
		{name: "rpc.DescribeQueuePartition", peer: roundTripFloor, plan: withDeadRecords(func(d deadRecords) operation {
			return d.describeOp().withSetup(d.restoreOp().do)
		})},
		{name: "rpc.RetryDeadRecords", peer: writeFloor, plan: withDeadRecords(func(d deadRecords) operation {
			return inspectedRPCOp(d.rpc().RetryDeadRecords,
				&multiraftv1.RetryDeadRecordsRequest{Group: d.queue, TopicId: d.topicID},
				func(r *multiraftv1.RetryDeadRecordsResponse) error {
					return checkCount("retried records", int(r.GetRecords()), d.count)
				}).withSetup(d.restoreOp().do)
		})},
		{name: "rpc.RedriveDeadLetters/tenth", peer: writeFloor, plan: redriveDeadLetters},
	},
}

// fetchOneJob starts a new queue whenever the previous one is empty.
func fetchOneJob(f *fixture) operation {
	var session *shareSession
	doOneJob := func(ctx context.Context) error {
		for before := session.acceptedCount; session.acceptedCount == before; {
			if err := session.doJobs(ctx, 1); err != nil {
				return err
			}
		}
		return nil
	}

	return operation{
		before: func(ctx context.Context) error {
			if session != nil && session.acceptedCount < f.size {
				return nil
			}

			sessions, err := f.openShareSessions(ctx, 1)
			if err != nil {
				return err
			}
			session = sessions[0]
			return doOneJob(ctx) // The first fetch also loads the queue's state.
		},
		run: doOneJob,
	}
}

// receiveOneJob starts a new queue whenever the previous one is empty.
func receiveOneJob(f *fixture) operation {
	var queue string
	var jobsLeft int
	return operation{
		before: func(ctx context.Context) error {
			if jobsLeft > 0 {
				return nil
			}
			queue, jobsLeft = f.uniqueName("jobs"), f.size
			return f.createQueueOp(queue).do(ctx)
		},
		run: func(ctx context.Context) error {
			jobsLeft--
			return f.finishJobs(ctx, queue, 1, multiraftv1.AcknowledgeAction_ACKNOWLEDGE_ACTION_ACCEPT)
		},
	}
}

// finishJobs receives count jobs and acknowledges each.
func (f *fixture) finishJobs(ctx context.Context, queue string, count int, action multiraftv1.AcknowledgeAction) error {
	received, err := f.rpc().Receive(ctx,
		&multiraftv1.ReceiveRequest{Group: queue, MaxRecords: uint32(count), WaitMs: timeoutMillis})
	if err != nil {
		return err
	}
	if err := checkCount("jobs", len(received.GetRecords()), count); err != nil {
		return err
	}

	return concurrently(convert(received.GetRecords(), func(job *multiraftv1.QueueRecord) step {
		return rpcOp(f.rpc().Acknowledge,
			&multiraftv1.AcknowledgeRequest{Group: queue, Receipt: job.GetReceipt(), Action: action}).do
	})...)(ctx)
}

func acknowledgeBatch(f *fixture) operation {
	count := min(f.tenth(), receivedJobsMax)
	return fresh(func() operation {
		queue := f.uniqueName("jobs")
		request := &multiraftv1.AcknowledgeBatchRequest{Group: queue}
		receive := inspectedRPCOp(f.rpc().Receive,
			&multiraftv1.ReceiveRequest{Group: queue, MaxRecords: uint32(count), WaitMs: timeoutMillis},
			func(r *multiraftv1.ReceiveResponse) error {
				for _, job := range r.GetRecords() {
					request.Acknowledgements = append(request.Acknowledgements, &multiraftv1.AcknowledgeRequest{
						Receipt: job.GetReceipt(), Action: multiraftv1.AcknowledgeAction_ACKNOWLEDGE_ACTION_ACCEPT,
					})
				}
				return nil
			})

		allSucceeded := func(r *multiraftv1.AcknowledgeBatchResponse) error {
			if err := checkCount("results", len(r.GetResults()), count); err != nil {
				return err
			}
			return every("success", (*multiraftv1.AcknowledgeResult).GetSucceeded)(r.GetResults())
		}
		return inspectedRPCOp(f.rpc().AcknowledgeBatch, request, allSucceeded).
			withSetup(f.createQueueOp(queue).do, receive.do).withCleanup(f.deleteQueueOp(queue).do)
	})
}

// deadRecords describes a queue in which every other record is to be dead, so that each dead record
// is a range of its own.
type deadRecords struct {
	*fixture
	queue string
	count int
}

// withDeadRecords plans each repetition for a new queue.
func withDeadRecords(plan func(deadRecords) operation) func(*fixture) operation {
	return func(f *fixture) operation {
		return fresh(func() operation {
			d := deadRecords{f, f.uniqueName("dead"), f.size / 2}
			return plan(d).withSetup(f.createQueueOp(d.queue).do).withCleanup(f.deleteQueueOp(d.queue).do)
		})
	}
}

func (d deadRecords) restoreOp() operation {
	ranges := generate(d.count, func(i int) *multiraftv1.QueueRange {
		return &multiraftv1.QueueRange{
			FirstOffset: int64(2 * i), EndOffset: int64(2*i + 1), Attempts: 1,
			Cause: multiraftv1.DeadCause_DEAD_CAUSE_REJECTED,
		}
	})
	return rpcOp(d.rpc().RestoreQueuePartition, &multiraftv1.RestoreQueuePartitionRequest{
		Group: d.queue, TopicId: d.topicID, EndOffset: int64(d.size), Ranges: ranges,
	})
}

func (d deadRecords) describeOp() operation {
	request := &multiraftv1.DescribeQueuePartitionRequest{Group: d.queue, TopicId: d.topicID, WithRanges: true}
	return listRPCOp(d.rpc().DescribeQueuePartition, request,
		(*multiraftv1.DescribeQueuePartitionResponse).GetRanges, d.count)
}

// redriveDeadLetters uses its own topics, because a redrive appends to the queue's topic.
func redriveDeadLetters(f *fixture) operation {
	count := min(f.tenth(), receivedJobsMax)
	return fresh(func() operation {
		queue := f.uniqueName("redriven")
		topic, deadLetters := queue+"-jobs", queue+"-dead"
		create := rpcOp(f.rpc().CreateQueue, &multiraftv1.CreateQueueRequest{
			Group: queue, Topics: []string{topic},
			Settings: map[string]string{"errors.deadletterqueue.topic.name": deadLetters},
		})
		allowDeadLetters := f.alterSettingOp([]string{deadLetters}, "errors.deadletterqueue.group.enable",
			func() any { return true })
		reject := func(ctx context.Context) error {
			return f.finishJobs(ctx, queue, count, multiraftv1.AcknowledgeAction_ACKNOWLEDGE_ACTION_REJECT)
		}
		areDeadLettered := f.listOffsetsOp([]string{deadLetters}, 1, latestOffset, int64(count))

		return inspectedRPCOp(f.rpc().RedriveDeadLetters, &multiraftv1.RedriveDeadLettersRequest{Group: queue},
			func(r *multiraftv1.RedriveDeadLettersResponse) error {
				return checkCount("redriven records", int(r.GetRedriven()), count)
			}).
			withSetup(f.createTopics([]string{topic, deadLetters}, 1), f.fill([]string{topic}, 1, count),
				allowDeadLetters.do, create.do, reject, eventually(areDeadLettered.do))
	})
}

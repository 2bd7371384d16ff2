package admin

import (
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

const (
	latestOffset, earliestOffset = -1, -2 // the special timestamps of ListOffsets

	// writeWindow is how long the steady producer is watched from the start of a request. It includes
	// the work that the request causes after its response.
	writeWindow = time.Second
)

// In idleSuite, each partition has one record, and is quiesced when an operation starts.
var idleSuite = suite{
	name: "idle", unit: "idle partitions, in topics of 10", smallSize: 450,
	grow: func(ctx context.Context, f *fixture, _ int) error {
		return f.growTopics(ctx, "idle", f.topicCount(), partitionsPerTopic, 1)
	},
	cases: whenIdle([]benchCase{
		{
			name: "ListOffsets/slowest-write", timesWrite: true, peer: floor("floor.no-request"),
			goal: goal{millisMax: writeMillisMax},
			plan: func(f *fixture) operation { return withinWriteWindow(f.listIdleOffsetsOp(latestOffset, 1)) },
		},
		{name: "floor.no-request", isFloor: true, timesWrite: true, plan: func(*fixture) operation {
			return withinWriteWindow(operation{})
		}},
		{name: "ListOffsets/latest", goal: goal{peerRatioMax: 1.5}, plan: func(f *fixture) operation {
			return f.listIdleOffsetsOp(latestOffset, 1)
		}},
		{
			name: "ListOffsets/earliest",
			plan: func(f *fixture) operation { return f.listIdleOffsetsOp(earliestOffset, 0) },
		},
		{name: "ListOffsets/by-time", plan: func(f *fixture) operation { return f.listIdleOffsetsOp(1, 0) }},
		{name: "Metadata/all-partitions", plan: func(f *fixture) operation {
			return kafkaOp[kmsg.MetadataResponseTopicPartition](f.partitionCount(),
				f.toEntry(kmsg.NewPtrMetadataRequest()))
		}},
		{name: "DescribeTopicPartitions", plan: describeTopicPartitions},
		{name: "DescribeLogDirs", plan: func(f *fixture) operation {
			return kafkaOp[kmsg.DescribeLogDirsResponseDirTopicPartition](len(f.Brokers)*f.partitionCount(),
				f.toAll(func() kmsg.Request { return kmsg.NewPtrDescribeLogDirsRequest() }))
		}},
		{name: "ListPartitionReassignments", plan: func(f *fixture) operation {
			return kafkaOp[kmsg.ListPartitionReassignmentsResponse](1,
				f.toEntry(kmsg.NewPtrListPartitionReassignmentsRequest()))
		}},
		{name: "rpc.ClusterHealth/partitions", peer: onKafka("DescribeLogDirs"), plan: clusterHealth},
		{name: "rpc.ClusterStatus", peer: onKafka("DescribeLogDirs"), plan: func(f *fixture) operation {
			return inspectedRPCOp(f.rpc().ClusterStatus, &multiraftv1.ClusterStatusRequest{},
				func(r *multiraftv1.ClusterStatusResponse) error {
					return checkCount("Raft groups", int(r.GetGroups()), f.partitionCount())
				})
		}},
		{name: "rpc.NodeStatus", peer: onKafka("DescribeLogDirs"), plan: func(f *fixture) operation {
			return listRPCOp(f.rpc().NodeStatus, &multiraftv1.NodeStatusRequest{},
				(*multiraftv1.NodeStatusResponse).GetReplicas, f.partitionCount())
		}},
		{name: "rpc.CanStop", peer: onKafka("DescribeLogDirs"), plan: func(f *fixture) operation {
			return inspectedRPCOp(f.rpc().CanStop, &multiraftv1.CanStopRequest{NodeId: 1},
				func(r *multiraftv1.CanStopResponse) error { return require(r.GetCanStop(), "can_stop", r) })
		}},
		{
			name: "rpc.DescribeRebalancing", peer: onKafka("ListPartitionReassignments"),
			plan: func(f *fixture) operation {
				return rpcOp(f.rpc().DescribeRebalancing, &multiraftv1.DescribeRebalancingRequest{})
			},
		},
		{name: "mrctl.cluster-health", peer: kcatFloor, plan: func(f *fixture) operation {
			return f.mrctlOp(lines(1), "cluster", "health") // It exits with an error if the cluster is unhealthy.
		}},
		{name: "mrctl.cluster-status", peer: kcatFloor, plan: func(f *fixture) operation {
			return f.mrctlOp(lines(len(f.Brokers)), "cluster", "status")
		}},
		{name: "mrctl.topic-list", peer: kcatFloor, plan: func(f *fixture) operation {
			return f.mrctlOp(wantText{"idle-", len(f.topics)}, "topic", "list")
		}},
		{name: "http.metrics/partitions", peer: onKafka("DescribeLogDirs"), plan: scrapeMetrics},
		{name: "http.console-home", peer: onKafka("DescribeLogDirs"), plan: func(f *fixture) operation {
			return f.getOp(wantText{"</html>", 1}, "/")
		}},
		{name: "http.console-topics", peer: onKafka("DescribeLogDirs"), plan: func(f *fixture) operation {
			return f.getOp(wantText{"idle-", 1}, "/topics")
		}},
		{name: "http.console-node", peer: onKafka("DescribeLogDirs"), plan: func(f *fixture) operation {
			return f.getOp(wantText{"</html>", 1}, "/node?id=1")
		}},
	}),
}

// whenIdle makes the cases wait before each operation until the fixture's partitions are quiesced.
func whenIdle(cases []benchCase) []benchCase {
	for i, c := range cases {
		cases[i].plan = func(f *fixture) operation {
			op := c.plan(f)
			op.before = sequence(op.before, f.awaitQuiescence(f.partitionCount()))
			return op
		}
	}
	return cases
}

// awaitQuiescence returns a step that waits until the entry node has count quiesced replicas. Kafka
// has no such state.
func (s *system) awaitQuiescence(count int) step {
	if s.Nodes == nil {
		return nil
	}

	return eventually(func(ctx context.Context) error {
		metrics, err := s.Nodes.Metrics(ctx, s.entryNode)
		if err != nil {
			return err
		}
		return checkCount("quiesced replicas", int(metrics["multiraft_replicas_quiet"]), count)
	})
}

// withinWriteWindow extends the timed step of an operation to writeWindow.
func withinWriteWindow(op operation) operation {
	run := sequence(op.run)
	op.run = func(ctx context.Context) error {
		end := time.Now().Add(writeWindow)
		if err := run(ctx); err != nil {
			return err
		}
		return harness.Sleep(ctx, time.Until(end))
	}
	return op
}

func (f *fixture) listIdleOffsetsOp(timestamp, wantOffset int64) operation {
	return f.listOffsetsOp(f.topics, f.partitionCount(), timestamp, wantOffset)
}

// listOffsetsOp requires an offset of at least offsetMin for each partition.
func (s *system) listOffsetsOp(topics []string, partitionCount int, timestamp, offsetMin int64) operation {
	build := func(topics []topicPartitions) kmsg.Request {
		request := kmsg.NewPtrListOffsetsRequest()
		request.Topics = convert(topics, func(t topicPartitions) kmsg.ListOffsetsRequestTopic {
			partitions := convert(t.partitions, func(p int32) kmsg.ListOffsetsRequestTopicPartition {
				return kmsg.ListOffsetsRequestTopicPartition{Partition: p, CurrentLeaderEpoch: -1, Timestamp: timestamp}
			})
			return kmsg.ListOffsetsRequestTopic{Topic: t.name, Partitions: partitions}
		})
		return request
	}
	isValid := func(p kmsg.ListOffsetsResponseTopicPartition) bool { return p.Offset >= offsetMin }
	return inspectedKafkaOp(partitionCount, s.toLeaders(topics, build),
		every(fmt.Sprint("offset ", offsetMin), isValid))
}

// describeTopicPartitions reads all pages, because Kafka limits a page to 2,000 partitions.
func describeTopicPartitions(f *fixture) operation {
	var pages []kmsg.Response
	return operation{
		run: func(ctx context.Context) error {
			pages = nil
			request := kmsg.NewPtrDescribeTopicPartitionsRequest()
			for {
				page, err := request.RequestWith(ctx, f.kafka.Broker(f.entryNode))
				if err != nil {
					return err
				}

				pages = append(pages, page)
				next := page.NextCursor
				if next == nil {
					return nil
				}
				request.Cursor = &kmsg.DescribeTopicPartitionsRequestCursor{
					Topic: next.Topic, Partition: next.Partition,
				}
			}
		},
		after: func(context.Context) error {
			_, err := checkResponses[kmsg.DescribeTopicPartitionsResponseTopicPartition](pages, f.partitionCount())
			return err
		},
	}
}

func clusterHealth(f *fixture) operation {
	return inspectedRPCOp(f.rpc().ClusterHealth, &multiraftv1.ClusterHealthRequest{},
		func(r *multiraftv1.ClusterHealthResponse) error {
			return require(r.GetHealthy(), "a healthy cluster", r)
		})
}

func scrapeMetrics(f *fixture) operation {
	return f.getOp(wantText{"multiraft_replicas_quiet", 1}, "/metrics")
}

package admin

import (
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/client"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

const (
	retentionSetting  = "retention.ms"
	defaultPartitions = 4 // of an automatically created topic
)

// In topicSuite, each topic has one partition with one record. A case that creates partitions is
// timed until they have leaders.
var topicSuite = suite{
	name: "topics", unit: "topics", smallSize: 50,
	grow: func(ctx context.Context, f *fixture, _ int) error { return f.growTopics(ctx, "small", f.size, 1, 1) },
	cases: []benchCase{
		{name: "IncrementalAlterConfigs/all", goal: goal{baselineRatioMax: 0.25}, plan: func(f *fixture) operation {
			return f.alterRetentionOp(f.topics)
		}},
		{name: "IncrementalAlterConfigs/one", isFlat: true, plan: func(f *fixture) operation {
			return f.alterRetentionOp(f.topics[:1])
		}},
		{name: "AlterConfigs", plan: replaceConfigs},
		{name: "DescribeConfigs", plan: func(f *fixture) operation {
			resources := convert(f.topics, func(topic string) kmsg.DescribeConfigsRequestResource {
				return kmsg.DescribeConfigsRequestResource{
					ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic,
				}
			})
			hasSettings := func(r kmsg.DescribeConfigsResponseResource) bool { return len(r.Configs) > 0 }
			return inspectedKafkaOp(f.size, f.toEntry(&kmsg.DescribeConfigsRequest{Resources: resources}),
				every("settings", hasSettings))
		}},
		{name: "ListConfigResources", plan: func(f *fixture) operation {
			request := &kmsg.ListConfigResourcesRequest{ResourceTypes: []int8{int8(kmsg.ConfigResourceTypeTopic)}}
			return kafkaOp[kmsg.ListConfigResourcesResponseConfigResource](f.size, f.toEntry(request))
		}},
		{name: "Metadata/all-topics", plan: func(f *fixture) operation {
			return kafkaOp[kmsg.MetadataResponseTopic](f.size, f.toEntry(kmsg.NewPtrMetadataRequest()))
		}},
		{name: "Metadata/one-topic", isFlat: true, plan: func(f *fixture) operation {
			return kafkaOp[kmsg.MetadataResponseTopic](1, f.toEntry(metadataRequest(f.topics[:1])))
		}},
		{name: "rpc.ListTopics", peer: onKafka("Metadata/all-topics"), plan: func(f *fixture) operation {
			return listRPCOp(f.rpc().ListTopics, &multiraftv1.ListTopicsRequest{},
				(*multiraftv1.ListTopicsResponse).GetTopics, f.size)
		}},
		{name: "rpc.DescribeTraffic", peer: onKafka("Metadata/all-topics"), plan: func(f *fixture) operation {
			return listRPCOp(f.rpc().DescribeTraffic, &multiraftv1.DescribeTrafficRequest{},
				(*multiraftv1.DescribeTrafficResponse).GetTopics, f.size)
		}},
		{name: "http.topics", peer: onKafka("Metadata/all-topics"), plan: func(f *fixture) operation {
			return f.getOp(wantText{"small-", f.size}, "/v1/topics")
		}},
		{name: "rpc.AlterTopic", isFlat: true, peer: onKafka("IncrementalAlterConfigs/one"), plan: alterTopic},
		{
			name: "rpc.AlterClusterDefaults", isFlat: true, peer: onKafka("IncrementalAlterConfigs/one"),
			plan: alterDefaults,
		},
		{name: "CreateTopics/tenth", plan: func(f *fixture) operation { return createTopics(f, f.tenth()) }},
		{name: "CreateTopics/one", isFlat: true, plan: func(f *fixture) operation { return createTopics(f, 1) }},
		{name: "Metadata/auto-create-fiftieth", plan: autoCreateTopics},
		{name: "CreatePartitions/tenth", plan: createPartitions},
		{name: "DeleteTopics/tenth", plan: func(f *fixture) operation { return deleteTopics(f, f.tenth()) }},
		{name: "DeleteTopics/one", isFlat: true, plan: func(f *fixture) operation { return deleteTopics(f, 1) }},
		{name: "rpc.CreateTopic", isFlat: true, peer: onKafka("CreateTopics/one"), plan: createTopic},
		{name: "rpc.AddPartitions", isFlat: true, peer: onKafka("CreateTopics/one"), plan: addPartition},
		{name: "rpc.DeleteTopic", isFlat: true, peer: onKafka("DeleteTopics/one"), plan: func(f *fixture) operation {
			return f.deleteFirstTopicOp().withCleanup(f.undeleteFirstTopicOp().do)
		}},
		{name: "rpc.UndeleteTopic", isFlat: true, peer: onKafka("CreateTopics/one"), plan: func(f *fixture) operation {
			return f.undeleteFirstTopicOp().withSetup(f.deleteFirstTopicOp().do)
		}},
		{name: "rpc.ListDeletedTopics/tenth", peer: roundTripFloor, plan: func(f *fixture) operation {
			return listRPCOp(f.rpc().ListDeletedTopics, &multiraftv1.ListDeletedTopicsRequest{},
				(*multiraftv1.ListDeletedTopicsResponse).GetTopics, f.tenth()).
				withSetup(once(deleteTopics(f, f.tenth()).do))
		}},
		{name: "rpc.KeepDeletedTopics", isFlat: true, peer: writeFloor, plan: func(f *fixture) operation {
			return fresh(func() operation {
				return rpcOp(f.rpc().KeepDeletedTopics, &multiraftv1.KeepDeletedTopicsRequest{KeepMs: f.newRetention()})
			})
		}},
	},
}

func (f *fixture) tenth() int { return max(1, f.size/10) }

// newRetention returns a different number of milliseconds each time, so that no change is a no-op.
func (f *fixture) newRetention() int64 {
	return (24 * time.Hour).Milliseconds() + int64(f.nextNumber())
}

func (f *fixture) alterRetentionOp(topics []string) operation {
	return f.alterSettingOp(topics, retentionSetting, func() any { return f.newRetention() })
}

func (f *fixture) alterSettingOp(topics []string, name string, value func() any) operation {
	return kafkaOp[kmsg.IncrementalAlterConfigsResponseResource](len(topics), f.newToEntry(func() kmsg.Request {
		configs := []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: name, Value: new(fmt.Sprint(value()))}}
		resources := convert(topics, func(topic string) kmsg.IncrementalAlterConfigsRequestResource {
			return kmsg.IncrementalAlterConfigsRequestResource{
				ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic, Configs: configs,
			}
		})
		return &kmsg.IncrementalAlterConfigsRequest{Resources: resources}
	}))
}

func replaceConfigs(f *fixture) operation {
	return kafkaOp[kmsg.AlterConfigsResponseResource](f.size, f.newToEntry(func() kmsg.Request {
		configs := []kmsg.AlterConfigsRequestResourceConfig{
			{Name: retentionSetting, Value: new(fmt.Sprint(f.newRetention()))},
		}
		resources := convert(f.topics, func(topic string) kmsg.AlterConfigsRequestResource {
			return kmsg.AlterConfigsRequestResource{
				ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic, Configs: configs,
			}
		})
		return &kmsg.AlterConfigsRequest{Resources: resources}
	}))
}

func alterTopic(f *fixture) operation {
	return fresh(func() operation {
		return rpcOp(f.rpc().AlterTopic, &multiraftv1.AlterTopicRequest{
			Topic: &multiraftv1.AlterTopicRequest_Name{Name: f.topics[0]}, RetentionMs: new(f.newRetention()),
		})
	})
}

func alterDefaults(f *fixture) operation {
	return fresh(func() operation {
		return rpcOp(f.rpc().AlterClusterDefaults, &multiraftv1.AlterClusterDefaultsRequest{
			Changes: []*multiraftv1.TopicSetting{{Name: "log.retention.ms", Value: new(fmt.Sprint(f.newRetention()))}},
		})
	})
}

// untilLeaders returns an operation that times op and the wait for the leaders of new partitions,
// and then deletes the topics.
func (f *fixture) untilLeaders(op operation, topics []string, partitions int) operation {
	const pollInterval = time.Millisecond
	haveLeaders := f.listOffsetsOp(topics, len(topics)*partitions, latestOffset, 0)
	return operation{
		before: op.before,
		run:    sequence(op.run, op.after, poll(pollInterval, haveLeaders.do)),
		after:  f.dropTopics(topics...),
	}
}

func createTopics(f *fixture, count int) operation {
	return fresh(func() operation {
		topics := numberedNames(f.uniqueName("created"), count)
		return f.untilLeaders(f.createTopicsOp(topics, 1), topics, 1)
	})
}

func autoCreateTopics(f *fixture) operation {
	return fresh(func() operation {
		topics := numberedNames(f.uniqueName("automatic"), max(1, f.size/50))
		request := metadataRequest(topics)
		request.AllowAutoTopicCreation = true

		// Kafka returns these errors while it creates the topics. The wait for the leaders checks the result.
		op := kafkaOp[kmsg.MetadataResponseTopic](len(topics), f.toEntry(request),
			kerr.UnknownTopicOrPartition, kerr.LeaderNotAvailable)
		return f.untilLeaders(op, topics, defaultPartitions)
	})
}

func createPartitions(f *fixture) operation {
	return fresh(func() operation {
		topics := numberedNames(f.uniqueName("extended"), f.tenth())
		request := &kmsg.CreatePartitionsRequest{TimeoutMillis: timeoutMillis}
		request.Topics = convert(topics, func(topic string) kmsg.CreatePartitionsRequestTopic {
			return kmsg.CreatePartitionsRequestTopic{Topic: topic, Count: 2}
		})

		op := kafkaOp[kmsg.CreatePartitionsResponseTopic](len(topics), f.toEntry(request))
		return f.untilLeaders(op, topics, 2).withSetup(f.createTopics(topics, 1))
	})
}

func deleteTopics(f *fixture, count int) operation {
	return fresh(func() operation {
		topics := numberedNames(f.uniqueName("deleted"), count)
		return f.deleteTopicsOp(topics).withSetup(f.createTopics(topics, 1))
	})
}

func (s *system) createTopicRequest(name string, partitions int) *multiraftv1.CreateTopicRequest {
	requestID := client.NewRequestID()
	return &multiraftv1.CreateTopicRequest{
		Name: name, Partitions: uint32(partitions), Replicas: uint32(len(s.Brokers)), RequestId: requestID[:],
	}
}

func createTopic(f *fixture) operation {
	return fresh(func() operation {
		topic := f.uniqueName("created")
		return inspectedRPCOp(f.rpc().CreateTopic, f.createTopicRequest(topic, 1),
			func(r *multiraftv1.CreateTopicResponse) error { return require(r.GetReady(), "ready", r) }).
			withCleanup(f.dropTopics(topic))
	})
}

func addPartition(f *fixture) operation {
	return fresh(func() operation {
		topic := f.uniqueName("extended")
		request := &multiraftv1.AddPartitionsRequest{
			Topic: &multiraftv1.AddPartitionsRequest_Name{Name: topic}, Partitions: 2,
		}
		return inspectedRPCOp(f.rpc().AddPartitions, request,
			func(r *multiraftv1.AddPartitionsResponse) error { return require(r.GetReady(), "ready", r) }).
			withSetup(f.createTopics([]string{topic}, 1)).withCleanup(f.dropTopics(topic))
	})
}

func (f *fixture) deleteFirstTopicOp() operation {
	return rpcOp(f.rpc().DeleteTopic,
		&multiraftv1.DeleteTopicRequest{Topic: &multiraftv1.DeleteTopicRequest_Name{Name: f.topics[0]}})
}

func (f *fixture) undeleteFirstTopicOp() operation {
	request := &multiraftv1.UndeleteTopicRequest{Topic: &multiraftv1.UndeleteTopicRequest_Name{Name: f.topics[0]}}
	return inspectedRPCOp(f.rpc().UndeleteTopic, request,
		func(r *multiraftv1.UndeleteTopicResponse) error { return require(r.GetReady(), "ready", r) })
}

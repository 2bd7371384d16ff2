package admin

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"

	"github.com/twmb/franz-go/pkg/kmsg"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

const (
	wideRecordsPerPartition = 100
	topicPartitionsMax      = 1000 // the limit of multiraftd
)

// wideSuite reads and describes one topic with many partitions.
var wideSuite = suite{
	name: "wide", unit: "partitions of one topic, with 100 records each", smallSize: 100, sizeMax: topicPartitionsMax,
	grow: func(ctx context.Context, f *fixture, _ int) error {
		return f.useNewTopic(ctx, f.size, wideRecordsPerPartition)
	},
	cases: []benchCase{
		{
			name: "mrctl.consume/all", peer: floor("kcat.consume/defaults"), goal: goal{peerRatioMax: 2.5},
			plan: func(f *fixture) operation { return f.mrctlOp(lines(f.recordCount), "consume", f.topic) },
		},
		{name: "kcat.consume/defaults", isFloor: true, plan: func(f *fixture) operation {
			return f.kcatConsumeOp(f.recordCount)
		}},
		{name: "kcat.consume/tuned", isFloor: true, plan: func(f *fixture) operation {
			// By default, kcat can pause for 0.5 s in a fetch, and for 1 s when its queue is full.
			return f.kcatConsumeOp(f.recordCount, "-X", "fetch.wait.max.ms=10",
				"-X", "queued.min.messages=10000000", "-X", "queued.max.messages.kbytes=2000000")
		}},
		{name: "mrctl.consume/group", peer: kcatConsume, plan: func(f *fixture) operation {
			return fresh(func() operation {
				return f.mrctlOp(lines(f.recordCount), "consume", f.topic, "--group", f.uniqueName("reader"))
			})
		}},
		{
			name: "mrctl.consume/one-partition", isFlat: true, peer: floor("kcat.consume/one-partition"),
			plan: func(f *fixture) operation {
				return f.mrctlOp(lines(wideRecordsPerPartition), "consume", f.topic, "--partition", "0")
			},
		},
		{name: "kcat.consume/one-partition", isFloor: true, plan: func(f *fixture) operation {
			return f.kcatConsumeOp(wideRecordsPerPartition, "-p", "0")
		}},
		{name: "mrctl.backup", peer: kcatConsume, plan: func(f *fixture) operation {
			dir := filepath.Join(f.dir, "backup")
			return f.mrctlOp(wantText{f.topic, 1}, "backup", dir, "--topic", f.topic).
				withSetup(func(context.Context) error { return os.RemoveAll(dir) })
		}},
		{name: "mrctl.topic-describe", peer: kcatFloor, plan: func(f *fixture) operation {
			return f.mrctlOp(lines(f.size), "topic", "describe", f.topic)
		}},
		{name: "http.read/all", peer: kcatConsume, plan: func(f *fixture) operation {
			return f.getOp(wantText{`"offset"`, f.recordCount}, f.recordsPath())
		}},
		{
			name: "http.read/one-partition", isFlat: true, peer: onKafka("Fetch/one-partition"),
			plan: func(f *fixture) operation {
				return f.getOp(wantText{`"offset"`, 1}, f.recordsPath()+"?partition=0&from=-1")
			},
		},
		{name: "Fetch/one-partition", isFlat: true, plan: fetchOnePartition},
		{name: "rpc.AppendOnce", isFlat: true, peer: writeFloor, plan: appendOnce},
		{name: "http.append", isFlat: true, peer: writeFloor, plan: appendOverHTTP},
		{name: "http.console-topic", peer: onKafka("ListOffsets/one-topic"), plan: func(f *fixture) operation {
			return f.getOp(wantText{f.topic, 1}, "/topic?name="+f.topic)
		}},
		{name: "ListOffsets/one-topic", plan: func(f *fixture) operation {
			return f.listOffsetsOp([]string{f.topic}, f.size, latestOffset, wideRecordsPerPartition)
		}},
		{name: "Metadata/wide-topic", plan: func(f *fixture) operation {
			return kafkaOp[kmsg.MetadataResponseTopicPartition](f.size, f.toEntry(metadataRequest([]string{f.topic})))
		}},
		{name: "rpc.Describe/local", peer: onKafka("Metadata/wide-topic"), plan: func(f *fixture) operation {
			return listRPCOp(f.rpc().Describe, describeRequest(f.topic),
				(*multiraftv1.DescribeResponse).GetPartitions, f.size)
		}},
		{name: "rpc.Describe/linearizable", peer: onKafka("ListOffsets/one-topic"), plan: describeEndOffsets},
		{name: "rpc.DescribeGroup", isFlat: true, peer: roundTripFloor, plan: describeRaftGroup},
	},
}

var kcatConsume = floor("kcat.consume/tuned")

func (f *fixture) kcatConsumeOp(records int, flags ...string) operation {
	return f.kcatOp(lines(records), append(flags, "-C", "-q", "-t", f.topic, "-c", fmt.Sprint(records))...)
}

func (f *fixture) recordsPath() string { return "/v1/topics/" + f.topic + "/records" }

func fetchOnePartition(f *fixture) operation {
	return fetchOp(1, firstOnly(f.toLeaders([]string{f.topic}, func(topics []topicPartitions) kmsg.Request {
		topics[0].partitions = topics[0].partitions[:1]
		return fetchRequest(topics, smallFetchBytes)
	})))
}

func appendOnce(f *fixture) operation {
	records := &multiraftv1.RecordList{Records: []*multiraftv1.Record{{Value: recordValue}}}
	request := &multiraftv1.AppendOnceRequest{Item: &multiraftv1.AppendItem{
		TopicId: f.topicID, Partition: 1, Content: &multiraftv1.AppendItem_Records{Records: records},
	}}

	return inspectedRPCOp(f.rpc().AppendOnce, request, func(r *multiraftv1.AppendOnceResponse) error {
		f.recordCount++
		return checkCount("records", int(r.GetReceipt().GetCount()), 1)
	})
}

func appendOverHTTP(f *fixture) operation {
	return outputOp(wantText{`"count":1`, 1}, func(ctx context.Context) ([]byte, error) {
		output, err := f.sendHTTP(ctx, http.MethodPost, f.recordsPath()+"?partition=1", recordValue)
		if err == nil {
			f.recordCount++
		}
		return output, err
	})
}

func describeEndOffsets(f *fixture) operation {
	request := describeRequest(f.topic)
	request.Linearizable = true
	return inspectedRPCOp(f.rpc().Describe, request, func(r *multiraftv1.DescribeResponse) error {
		return checkCount("records", recordCountOf(r), f.recordCount)
	}).withSetup(f.awaitQuiescence(f.size))
}

func recordCountOf(topic *multiraftv1.DescribeResponse) (count int) {
	for _, p := range topic.GetPartitions() {
		count += int(p.GetHighWatermark())
	}
	return count
}

func describeRaftGroup(f *fixture) operation {
	request := new(multiraftv1.DescribeGroupRequest)
	findGroup := inspectedRPCOp(f.rpc().Describe, describeRequest(f.topic),
		func(r *multiraftv1.DescribeResponse) error {
			request.GroupId = r.GetPartitions()[0].GetGroupId()
			return nil
		})
	return listRPCOp(f.rpc().DescribeGroup, request, (*multiraftv1.DescribeGroupResponse).GetReplicas, len(f.Brokers)).
		withSetup(once(findGroup.do))
}

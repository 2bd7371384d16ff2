package admin

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

const mirroredRecords = 250 // per partition

// mirrorSuite copies topics from the source. The cases of its RPCs act as the copier of f.topic.
var mirrorSuite = suite{
	name: "mirror", unit: "mirrored partitions, with 250 records each", smallSize: 40, needsSource: true,
	grow: func(ctx context.Context, f *fixture, _ int) error {
		return f.source.growTopics(ctx, "mirrored", f.topicCount(), partitionsPerTopic, mirroredRecords)
	},
	cases: []benchCase{
		{name: "mrctl.mirror-run", peer: floor("floor.copy"), plan: runMirror},
		{name: "floor.copy", isFloor: true, plan: copyWithClients},
		{name: "rpc.ListMirrors", peer: roundTripFloor, plan: following(func(f *fixture) operation {
			return listRPCOp(f.rpc().ListMirrors, &multiraftv1.ListMirrorsRequest{},
				(*multiraftv1.ListMirrorsResponse).GetTopics, 1)
		})},
		{name: "rpc.ReportMirrors", peer: roundTripFloor, plan: following(func(f *fixture) operation {
			groups := convert(f.groups(), func(group string) *multiraftv1.MirrorGroupReport {
				return &multiraftv1.MirrorGroupReport{
					Group: group, State: multiraftv1.MirrorGroupState_MIRROR_GROUP_STATE_READY,
				}
			})
			return rpcOp(f.rpc().ReportMirrors, &multiraftv1.ReportMirrorsRequest{
				Topics: []*multiraftv1.MirrorTopicReport{{Name: f.topic, TopicId: f.topicID}}, Groups: groups,
			})
		})},
		{name: "rpc.CopyOffsets", peer: writeFloor, plan: following(func(f *fixture) operation {
			return fresh(func() operation {
				return rpcOp(f.rpc().CopyOffsets,
					&multiraftv1.CopyOffsetsRequest{Group: f.uniqueName("copied"), Offsets: f.offsetsToCommit()})
			})
		})},
		{name: "rpc.StartMirror", peer: writeFloor, plan: following(func(f *fixture) operation {
			return rpcOp(f.rpc().StartMirror, &multiraftv1.StartMirrorRequest{TopicId: f.topicID, Source: mirrorSource})
		})},
		{name: "rpc.PromoteMirrors", peer: writeFloor, plan: func(f *fixture) operation {
			return fresh(func() operation {
				cut := &multiraftv1.MirrorCut{TopicId: f.topicID, Offsets: make([]int64, f.size)}
				return rpcOp(f.rpc().PromoteMirrors,
					&multiraftv1.PromoteMirrorsRequest{Cuts: []*multiraftv1.MirrorCut{cut}})
			}).withSetup(f.useFollowingTopic).withCleanup(f.dropFollowingTopic)
		}},
	},
}

var mirrorSource = &multiraftv1.MirrorSource{ClusterId: "source", TopicId: make([]byte, 16)}

// following plans a case for a topic that follows a source.
func following(plan func(*fixture) operation) func(*fixture) operation {
	return func(f *fixture) operation {
		return fresh(func() operation { return plan(f) }).withSetup(f.useFollowingTopic)
	}
}

// useFollowingTopic makes f.topic an empty topic of f.size partitions that follows mirrorSource.
func (f *fixture) useFollowingTopic(ctx context.Context) error {
	name := fmt.Sprint("following-", f.size)
	if f.topic == name {
		return nil
	}
	if err := f.dropFollowingTopic(ctx); err != nil {
		return err
	}

	request := f.createTopicRequest(name, f.size)
	request.Mirror = mirrorSource
	created, err := f.rpc().CreateTopic(ctx, request)
	if err != nil {
		return err
	}

	f.topic, f.topicID = name, created.GetTopicId()
	return f.settle(ctx)
}

func (f *fixture) dropFollowingTopic(ctx context.Context) error {
	if f.topic == "" {
		return nil
	}

	topic := f.topic
	f.topic = ""
	return f.dropTopics(topic)(ctx)
}

// runMirror times the copier from its start until all records have arrived.
func runMirror(f *fixture) operation {
	properties := filepath.Join(f.dir, "source.properties")
	writeProperties := func(context.Context) error {
		return os.WriteFile(properties, []byte("bootstrap.servers="+strings.Join(f.source.Brokers, ",")+"\n"), 0o600)
	}

	args := []string{"mirror", "run", "--source", properties, "--topic", "mirrored-.*"}

	// Kafka has an authorizer, and the target enforces no ACLs, so the copier would refuse to start.
	// Release 0.6.0 has neither that check nor the flag.
	const noProtection = "--no-protection"
	addFlag := func(ctx context.Context) error {
		hasFlag, err := f.mrctlOffers(ctx, noProtection, "mirror", "run")
		if hasFlag {
			args = append(args, noProtection)
		}
		return err
	}

	var copiedTopics int
	hasAllRecords := func(ctx context.Context) error {
		for _, name := range f.source.topics[copiedTopics:] {
			topic, err := f.describeLinearizably(ctx, name)
			if err != nil {
				return err
			}
			if err := checkCount("records", recordCountOf(topic), partitionsPerTopic*mirroredRecords); err != nil {
				return err
			}
			copiedTopics++
		}

		copiedTopics = 0
		return nil
	}
	return fresh(func() operation { return f.mrctlUntilOp(hasAllRecords, args...) }).
		withSetup(once(sequence(writeProperties, addFlag))).withCleanup(f.dropCopies)
}

func (f *fixture) dropCopies(ctx context.Context) error {
	return sequence(f.dropTopics(f.source.topics...), f.settle)(ctx)
}

// copyWithClients creates the topics, and copies their records with a consumer and a producer.
func copyWithClients(f *fixture) operation {
	copyRecords := func(ctx context.Context) error {
		consumer, err := f.source.connect(kgo.ConsumeTopics(f.source.topics...))
		if err != nil {
			return err
		}
		defer consumer.Close()

		producer, err := f.connect(kgo.MaxBufferedRecords(bufferedRecordsMax))
		if err != nil {
			return err
		}
		defer producer.Close()

		var promise kgo.FirstErrPromise
		for left := f.source.partitionCount() * mirroredRecords; left > 0; {
			fetches := consumer.PollFetches(ctx)
			if err := fetches.Err(); err != nil {
				return err
			}

			left -= fetches.NumRecords()
			fetches.EachRecord(func(r *kgo.Record) { producer.Produce(ctx, r, promise.Promise()) })
		}

		if err := producer.Flush(ctx); err != nil {
			return err
		}
		return promise.Err()
	}
	return operation{
		run:   sequence(f.createTopics(f.source.topics, partitionsPerTopic), copyRecords),
		after: f.dropCopies,
	}
}

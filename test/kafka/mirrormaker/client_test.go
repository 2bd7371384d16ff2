package mirrormaker

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/test/kafka/apps/harness"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// kafkaClient extends harness.Client with requests that only this package needs.
type kafkaClient struct{ *harness.Client }

type settings = harness.Settings

// topic is a topic's name, partition count and explicit settings.
type topic struct {
	name       string
	partitions int32
	settings   settings
}

func (c *kafkaClient) setPartitionCount(t *testing.T, name string, count int32) {
	t.Helper()
	req := kmsg.NewPtrCreatePartitionsRequest()
	req.Topics = []kmsg.CreatePartitionsRequestTopic{{Topic: name, Count: count}}
	resp, err := req.RequestWith(testkit.Context(t), c)
	testkit.Must(t, err)
	testkit.Must(t, kerr.ErrorForCode(resp.Topics[0].ErrorCode))
}

// replaceSettings gives a topic exactly the settings in want.settings, and removes all its other
// settings.
func (c *kafkaClient) replaceSettings(t *testing.T, want topic) {
	t.Helper()
	item := kmsg.AlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: want.name}
	for name, value := range want.settings {
		item.Configs = append(item.Configs, kmsg.AlterConfigsRequestResourceConfig{Name: name, Value: &value})
	}

	req := kmsg.NewPtrAlterConfigsRequest()
	req.Resources = append(req.Resources, item)
	resp, err := req.RequestWith(testkit.Context(t), c)
	testkit.Must(t, err)
	testkit.Must(t, kerr.ErrorForCode(resp.Resources[0].ErrorCode))
}

// commitOffset commits an offset of partition 0 for a consumer group that has no members.
func (c *kafkaClient) commitOffset(t *testing.T, group, name string, offset int64) {
	t.Helper()
	req := kmsg.NewPtrOffsetCommitRequest()
	req.Group = group
	req.Topics = []kmsg.OffsetCommitRequestTopic{{Topic: name,
		Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: offset, LeaderEpoch: -1}}}}
	resp, err := req.RequestWith(testkit.Context(t), c)
	testkit.Must(t, err)
	testkit.Must(t, kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode))
}

// consume reads a topic from its start until it has seen count different keys, and returns the
// records by partition. It skips repeated keys, because MirrorMaker delivers at least once.
func (c *kafkaClient) consume(t *testing.T, name string, count int) map[int32][]*kgo.Record {
	t.Helper()
	consumer := harness.NewClient(t, c.Addrs, kgo.ConsumeTopics(name))
	defer consumer.Close()

	ctx := testkit.Context(t)
	seen := map[string]bool{}
	records := map[int32][]*kgo.Record{}
	for len(seen) < count {
		fetches := consumer.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			t.Fatalf("reading topic %s, after %d of %d records: %v", name, len(seen), count, err)
		}

		for record := range fetches.RecordsAll() {
			if !seen[string(record.Key)] {
				seen[string(record.Key)] = true
				records[record.Partition] = append(records[record.Partition], record)
			}
		}
	}

	return records
}

package harness

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/multiraftd/multiraftd/test/testkit"
)

// batchBytesMax lets a test produce records above Kafka's default limit of 1 MiB.
const batchBytesMax = 4 << 20

// Settings maps the names of topic settings to their values.
type Settings map[string]string

// Client changes and inspects one cluster over the Kafka protocol. It never triggers topic
// auto-creation, and it produces each record to the partition that the record names.
type Client struct {
	*kgo.Client
	Addrs []string
}

// NewClient returns a client that is closed when the test ends.
func NewClient(t *testing.T, addrs []string, options ...kgo.Opt) *Client {
	t.Helper()
	client, err := newKgoClient(addrs, options...)
	testkit.Must(t, err)
	t.Cleanup(client.Close)
	return &Client{Client: client, Addrs: addrs}
}

func newKgoClient(addrs []string, options ...kgo.Opt) (*kgo.Client, error) {
	// Limit the client to the API versions of Kafka 3.9. Its offset requests identify topics by
	// name, so the tests need no topic IDs.
	return kgo.NewClient(append(options, kgo.SeedBrokers(addrs...), kgo.MaxVersions(kversion.V3_9_0()),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchCompression(kgo.NoCompression()),
		kgo.ProducerBatchMaxBytes(batchBytesMax), kgo.MetadataMinAge(100*time.Millisecond))...)
}

// CreateTopic creates a topic with the cluster's default replication factor.
func (c *Client) CreateTopic(t *testing.T, topic string, partitions int32, settings Settings) {
	t.Helper()
	item := kmsg.CreateTopicsRequestTopic{Topic: topic, NumPartitions: partitions, ReplicationFactor: -1}
	for name, value := range settings { // The order of settings does not matter.
		item.Configs = append(item.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: name, Value: &value})
	}

	req := kmsg.NewPtrCreateTopicsRequest()
	req.Topics = append(req.Topics, item)
	resp, err := req.RequestWith(testkit.Context(t), c)
	testkit.Must(t, err)
	testkit.Must(t, kerr.ErrorForCode(resp.Topics[0].ErrorCode))
}

// DescribePartitions returns the metadata of a topic's partitions.
func (c *Client) DescribePartitions(ctx context.Context, topic string) ([]kmsg.MetadataResponseTopicPartition, error) {
	req := kmsg.NewPtrMetadataRequest()
	req.Topics = []kmsg.MetadataRequestTopic{{Topic: &topic}}
	resp, err := req.RequestWith(ctx, c)
	if err != nil {
		return nil, err
	}
	return resp.Topics[0].Partitions, kerr.ErrorForCode(resp.Topics[0].ErrorCode)
}

// DescribeSettings returns a topic's settings. explicit holds those that were set on the topic
// itself. effective holds all settings, including those that have their default value.
func (c *Client) DescribeSettings(ctx context.Context, topic string) (explicit, effective Settings, err error) {
	req := kmsg.NewPtrDescribeConfigsRequest()
	req.Resources = []kmsg.DescribeConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeTopic,
		ResourceName: topic,
	}}

	resp, err := req.RequestWith(ctx, c)
	if err != nil {
		return nil, nil, err
	}

	explicit = Settings{}
	effective = Settings{}
	for _, config := range resp.Resources[0].Configs {
		if config.Value == nil {
			continue
		}
		effective[config.Name] = *config.Value
		if config.Source == kmsg.ConfigSourceDynamicTopicConfig {
			explicit[config.Name] = *config.Value
		}
	}

	return explicit, effective, kerr.ErrorForCode(resp.Resources[0].ErrorCode)
}

// CheckCommittedOffset returns an error unless the consumer group's committed offset in a partition
// equals want.
func (c *Client) CheckCommittedOffset(ctx context.Context, group, topic string, partition int32, want int64) error {
	req := kmsg.NewPtrOffsetFetchRequest()
	req.Group = group
	req.Topics = []kmsg.OffsetFetchRequestTopic{{Topic: topic, Partitions: []int32{partition}}}
	resp, err := req.RequestWith(ctx, c)
	if err != nil {
		return err
	}
	if len(resp.Topics) != 1 {
		return fmt.Errorf("OffsetFetch returned %d topics and error code %d", len(resp.Topics), resp.ErrorCode)
	}

	got := resp.Topics[0].Partitions[0]
	if got.ErrorCode == 0 && got.Offset != want {
		return fmt.Errorf("the committed offset of %s/%d is %d, want %d", topic, partition, got.Offset, want)
	}
	return kerr.ErrorForCode(got.ErrorCode)
}

// OpenTransactions returns the node ID of each open transaction's coordinator, by producer ID.
func (c *Client) OpenTransactions(ctx context.Context) (map[int64]int, error) {
	req := kmsg.NewPtrListTransactionsRequest()
	req.StateFilters = []string{"Ongoing"}
	coordinators := map[int64]int{}
	for _, shard := range c.RequestSharded(ctx, req) {
		resp, err := shard.Resp, shard.Err
		if err == nil {
			err = kerr.ErrorForCode(resp.(*kmsg.ListTransactionsResponse).ErrorCode)
		}
		if err != nil {
			return nil, fmt.Errorf("listing the transactions of node %d: %w", shard.Meta.NodeID, err)
		}

		for _, transaction := range resp.(*kmsg.ListTransactionsResponse).TransactionStates {
			coordinators[transaction.ProducerID] = int(shard.Meta.NodeID)
		}
	}
	return coordinators, nil
}

package tenants

import (
	"context"
	"crypto/rand"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/test/testkit/churn"
)

// carelessClient is one of the careless tenant's clients.
type carelessClient struct {
	churn.Client
	topic   churn.Topic
	connect func() (*kgo.Client, error)
}

type loop struct {
	name string
	once func(context.Context, *carelessClient) error
}

// expandedBatchBytes is the size of a record of zeros, which zstd compresses to a few hundred bytes.
const expandedBatchBytes = 4_000_000

var compressedBatch = sync.OnceValues(func() ([]byte, error) {
	records := []recordbatch.Record{{Value: make([]byte, expandedBatchBytes), TimestampMillis: time.Now().UnixMilli()}}
	plain, err := recordbatch.Encode(nil, recordbatch.None, records)
	if err != nil {
		return nil, err
	}
	return recordbatch.Compress(plain, recordbatch.Zstd)
})

var loops = []loop{
	{"commits", func(ctx context.Context, c *carelessClient) error { return c.Commit(ctx, "commits", c.topic, "") }},
	{"fetches", fetchWithoutWait},
	{"joins", func(ctx context.Context, c *carelessClient) error {
		_, err := c.BeginJoin(ctx, "joins")
		return err
	}},
	{"logins", logIn},
	{"metadata", func(ctx context.Context, c *carelessClient) error {
		_, err := kmsg.NewPtrMetadataRequest().RequestWith(ctx, c.leader())
		return err
	}},
	{"zstd", produceCompressed},
	{"topics", func(ctx context.Context, c *carelessClient) error {
		name := "scratch-" + rand.Text()
		if err := c.CreateTopic(ctx, name, 1); err != nil {
			return err
		}
		return c.DeleteTopic(ctx, name)
	}},
}

func (c *carelessClient) leader() *kgo.Broker { return c.Broker(int(c.topic.Leaders[0])) }

func fetchWithoutWait(ctx context.Context, c *carelessClient) error {
	p := kmsg.NewFetchRequestTopicPartition()
	p.PartitionMaxBytes = 1
	req := kmsg.NewPtrFetchRequest()
	req.Topics = []kmsg.FetchRequestTopic{
		{Topic: c.topic.Name, TopicID: c.topic.ID, Partitions: []kmsg.FetchRequestTopicPartition{p}},
	}

	resp, err := req.RequestWith(ctx, c.leader())
	if err != nil || len(resp.Topics) == 0 { // Kafka omits the topics when it throttles
		return err
	}
	return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
}

func produceCompressed(ctx context.Context, c *carelessClient) error {
	batch, err := compressedBatch()
	if err != nil {
		return err
	}

	req := kmsg.NewPtrProduceRequest()
	req.Topics = []kmsg.ProduceRequestTopic{
		{Topic: c.topic.Name, TopicID: c.topic.ID, Partitions: []kmsg.ProduceRequestTopicPartition{{Records: batch}}},
	}
	resp, err := req.RequestWith(ctx, c.leader())
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
}

func logIn(ctx context.Context, c *carelessClient) error {
	cl, err := c.connect()
	if err != nil {
		return err
	}
	defer cl.Close()

	req := kmsg.NewPtrMetadataRequest()
	req.Topics = []kmsg.MetadataRequestTopic{}
	_, err = req.RequestWith(ctx, cl.SeedBrokers()[0])
	return err
}

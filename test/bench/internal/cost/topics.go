package cost

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
)

// partition is a partition with a single producer, so a record's sequence number equals its offset.
type partition struct {
	topic     string
	index     int32
	endOffset int64 // the offset after the last record that was sent
}

func (p *partition) String() string { return fmt.Sprintf("%s/%d", p.topic, p.index) }

// leader is a node and the partitions that it leads, grouped by topic.
type leader struct {
	addr       string
	tlsConfig  *tls.Config // nil for plaintext
	partitions []*partition
}

// divideLeaders returns an element for each connection to each leader, with a share of its partitions.
func divideLeaders(leaders []leader, connections int) (shares []leader) {
	for _, l := range leaders {
		for i := range connections {
			share := l
			share.partitions = l.partitions[i*len(l.partitions)/connections : (i+1)*len(l.partitions)/connections]
			shares = append(shares, share)
		}
	}
	return shares
}

// createTopics creates the workload's topics, and returns their leaders and a new producer ID.
func createTopics(ctx context.Context, c *harness.Cluster, w workload) (leaders []leader, producerID int64, err error) {
	admin, err := c.Connect()
	if err != nil {
		return nil, 0, err
	}
	defer admin.Close()

	for _, topic := range w.topicNames() {
		if _, err := harness.CreateTopic(ctx, admin, topic, w.partitionsPerTopic); err != nil {
			return nil, 0, fmt.Errorf("creating topic %s: %w", topic, err)
		}
		if err := c.WaitHealthy(ctx); err != nil {
			return nil, 0, err
		}
	}

	producerID, _, err = admin.ProducerID(ctx)
	if err != nil {
		return nil, 0, fmt.Errorf("requesting a producer ID: %w", err)
	}

	err = harness.Retry(ctx, func() (err error) {
		leaders, err = findLeaders(ctx, admin, w.topicNames())
		return err
	})
	if err != nil {
		return nil, 0, fmt.Errorf("finding the leaders: %w", err)
	}
	return leaders, producerID, nil
}

func findLeaders(ctx context.Context, admin *kgo.Client, topics []string) ([]leader, error) {
	req := kmsg.NewPtrMetadataRequest()
	for _, topic := range topics {
		req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &topic})
	}

	resp, err := req.RequestWith(ctx, admin)
	if err != nil {
		return nil, err
	}

	tlsConfig, _ := admin.OptValue(kgo.DialTLSConfig).(*tls.Config)
	leaders := make([]leader, len(resp.Brokers))
	for i, b := range resp.Brokers {
		leaders[i].addr = net.JoinHostPort(b.Host, strconv.Itoa(int(b.Port)))
		leaders[i].tlsConfig = tlsConfig
	}

	for _, t := range resp.Topics {
		if err := kerr.ErrorForCode(t.ErrorCode); err != nil {
			return nil, err
		}

		for _, p := range t.Partitions {
			if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
				return nil, err
			}

			i := slices.IndexFunc(resp.Brokers, func(b kmsg.MetadataResponseBroker) bool {
				return b.NodeID == p.Leader
			})
			if i < 0 {
				return nil, kerr.LeaderNotAvailable
			}
			leaders[i].partitions = append(leaders[i].partitions, &partition{topic: *t.Topic, index: p.Partition})
		}
	}
	return slices.DeleteFunc(leaders, func(l leader) bool { return len(l.partitions) == 0 }), nil
}

package source

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/internal/kafkatag"
	"github.com/multiraftd/multiraftd/mirror/internal/bounded"
)

// ListSCRAMUsers returns the names of the users that have SCRAM credentials.
func (s *Cluster) ListSCRAMUsers(ctx context.Context) (names []string, err error) {
	resp, err := kmsg.NewPtrDescribeUserSCRAMCredentialsRequest().RequestWith(ctx, s.Client)
	if err != nil {
		return nil, markNotOffered(err)
	}

	for _, u := range resp.Results {
		names = append(names, u.User)
	}
	return names, kerr.ErrorForCode(resp.ErrorCode)
}

// AnyBroker returns the ID of a running broker.
func (s *Cluster) AnyBroker(ctx context.Context, topics []*Topic) (int32, error) {
	for _, t := range topics {
		if i := slices.IndexFunc(t.Leaders, func(l Leader) bool { return l.Broker >= 0 }); i >= 0 {
			return t.Leaders[i].Broker, nil
		}
	}

	ctx, cancel := context.WithTimeout(ctx, bounded.RequestTimeout)
	defer cancel()

	req := kmsg.NewPtrMetadataRequest()
	req.Topics = []kmsg.MetadataRequestTopic{}
	resp, err := req.RequestWith(ctx, s.Client)
	if err != nil {
		return 0, fmt.Errorf("list the source's brokers: %w", err)
	}
	if len(resp.Brokers) == 0 {
		return 0, errors.New("list the source's brokers: the response lists none")
	}
	return resp.Brokers[0].NodeID, nil
}

// DescribeBroker returns the values of the named settings of a broker. configured omits the built-in
// defaults.
func (s *Cluster) DescribeBroker(
	ctx context.Context, broker int32, names ...string,
) (values, configured map[string]string, err error) {
	ctx, cancel := context.WithTimeout(ctx, bounded.RequestTimeout)
	defer cancel()

	req := kmsg.NewPtrDescribeConfigsRequest()
	req.Resources = []kmsg.DescribeConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeBroker,
		ResourceName: strconv.Itoa(int(broker)),
		ConfigNames:  names,
	}}

	resp, err := req.RequestWith(ctx, s.Client.Broker(int(broker)))
	if err == nil && len(resp.Resources) != 1 {
		err = fmt.Errorf("the response describes %d brokers", len(resp.Resources))
	}
	if err == nil {
		err = kerr.ErrorForCode(resp.Resources[0].ErrorCode)
	}
	if err != nil {
		return nil, nil, fmt.Errorf("read the settings of broker %d: %w", broker, err)
	}

	values, configured = map[string]string{}, map[string]string{}
	for _, d := range resp.Resources[0].Configs {
		if d.Value == nil {
			continue
		}

		values[d.Name] = *d.Value
		if !d.IsDefault && d.Source != kmsg.ConfigSourceDefaultConfig {
			configured[d.Name] = *d.Value
		}
	}
	return values, configured, nil
}

const topicLookupsPerRequest = 1000

// FindDeniedTopics returns the names that the user may not describe. It creates no topic.
func (s *Cluster) FindDeniedTopics(ctx context.Context, broker int32, names []string) ([]string, error) {
	ctx, cancel := context.WithTimeout(ctx, bounded.RequestTimeout)
	defer cancel()

	var denied []string
	for chunk := range slices.Chunk(names, topicLookupsPerRequest) {
		req := kmsg.NewPtrMetadataRequest()
		req.AllowAutoTopicCreation = false
		for i := range chunk {
			req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &chunk[i]})
		}

		resp, err := req.RequestWith(ctx, s.Client.Broker(int(broker)))
		if err != nil {
			return nil, fmt.Errorf("look up the topics that the source may hide: %w", err)
		}
		for _, t := range resp.Topics {
			if t.ErrorCode == kerr.TopicAuthorizationFailed.Code && t.Topic != nil && slices.Contains(chunk, *t.Topic) {
				denied = append(denied, *t.Topic)
			}
		}
	}
	return denied, nil
}

// ReadPartitionSizes returns the size of each partition on its leader's disk.
func (s *Cluster) ReadPartitionSizes(
	ctx context.Context, partitions []LedPartition,
) (map[TopicPartition]int64, error) {
	byBroker := map[int32][]LedPartition{}
	for _, p := range partitions {
		byBroker[p.Leader.Broker] = append(byBroker[p.Leader.Broker], p)
	}

	sizes := map[TopicPartition]int64{}
	for _, broker := range slices.Sorted(maps.Keys(byBroker)) {
		found, err := s.describeLogDirs(ctx, broker, byBroker[broker])
		for _, p := range byBroker[broker] {
			size, ok := found[p.TopicPartition]
			if !ok {
				return nil, fmt.Errorf("read the size of %v at the source: %w", p.TopicPartition,
					cmp.Or(err, errors.New("the response omits the partition")))
			}
			sizes[p.TopicPartition] = size
		}
	}
	return sizes, nil
}

func (s *Cluster) describeLogDirs(
	ctx context.Context, broker int32, led []LedPartition,
) (map[TopicPartition]int64, error) {
	if broker < 0 {
		return nil, kerr.LeaderNotAvailable
	}

	ctx, cancel := context.WithTimeout(ctx, bounded.RequestTimeout)
	defer cancel()

	req := kmsg.NewPtrDescribeLogDirsRequest()
	for i, p := range led {
		if i == 0 || led[i-1].Topic != p.Topic {
			req.Topics = append(req.Topics, kmsg.DescribeLogDirsRequestTopic{Topic: p.Topic})
		}
		last := &req.Topics[len(req.Topics)-1]
		last.Partitions = append(last.Partitions, p.Partition)
	}

	resp, err := req.RequestWith(ctx, s.Client.Broker(int(broker)))
	if err != nil {
		return nil, markNotOffered(err)
	}

	// A partition that is moving between two directories is listed in both.
	sizes := map[TopicPartition]int64{}
	for _, dir := range resp.Dirs {
		for _, t := range dir.Topics {
			for _, p := range t.Partitions {
				at := TopicPartition{t.Topic, p.Partition}
				sizes[at] = max(sizes[at], p.Size)
			}
		}
	}
	return sizes, kerr.ErrorForCode(resp.ErrorCode)
}

// DescribeSettings returns all settings of a source topic, including the defaults of the broker.
func (s *Cluster) DescribeSettings(
	ctx context.Context, topic string,
) ([]kmsg.DescribeConfigsResponseResourceConfig, error) {
	described, err := s.DescribeTopicConfig(ctx, topic)
	if err != nil {
		return nil, err
	}
	return described.Configs, nil
}

// DescribeTopicConfig is like DescribeSettings, but also returns the tagged fields of the response.
func (s *Cluster) DescribeTopicConfig(
	ctx context.Context, topic string,
) (*kmsg.DescribeConfigsResponseResource, error) {
	described, err := s.describeConfig(ctx, kmsg.ConfigResourceTypeTopic, topic)
	if err != nil {
		return nil, fmt.Errorf("read the settings of the source topic: %w", err)
	}
	return described, nil
}

func (s *Cluster) describeConfig(
	ctx context.Context, kind kmsg.ConfigResourceType, name string,
) (*kmsg.DescribeConfigsResponseResource, error) {
	req := kmsg.NewPtrDescribeConfigsRequest()
	req.Resources = []kmsg.DescribeConfigsRequestResource{{ResourceType: kind, ResourceName: name}}

	resp, err := req.RequestWith(ctx, s.Client)
	if err != nil {
		return nil, err
	}
	if len(resp.Resources) != 1 {
		return nil, fmt.Errorf("the response describes %d resources", len(resp.Resources))
	}
	return &resp.Resources[0], kerr.ErrorForCode(resp.Resources[0].ErrorCode)
}

// PromotedMillis returns when a topic of a multiraftd source was promoted there, or 0 if it was not.
func (s *Cluster) PromotedMillis(ctx context.Context, topic string) (int64, error) {
	ctx, cancel := context.WithTimeout(ctx, bounded.RequestTimeout)
	defer cancel()

	described, err := s.DescribeTopicConfig(ctx, topic)
	if err != nil {
		return 0, err
	}

	millis, _ := kafkatag.PromotedMillis.Int(&described.UnknownTags)
	return millis, nil
}

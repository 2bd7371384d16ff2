package mirror

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	// offsetsTopic is the topic whose leaders are Kafka's group coordinators.
	offsetsTopic = "__consumer_offsets"
	// cheapOffsetLookupsMax is the number of pairs of a consumer group and a partition that a source
	// looks up in a fraction of a second.
	cheapOffsetLookupsMax = 100_000
)

func downBrokers(resp *kmsg.MetadataResponse) []int32 {
	down := map[int32]bool{}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			for _, id := range p.Replicas {
				down[id] = true
			}
		}
	}

	for _, b := range resp.Brokers {
		delete(down, b.NodeID)
	}
	return slices.Sorted(maps.Keys(down))
}

// checkCoordinators returns an error if some consumer groups have no coordinator, or may have none.
func (s *sourceCluster) checkCoordinators(ctx context.Context, m *sourceMetadata) error {
	if m.offsetsTopic != nil {
		if err := m.offsetsTopic.leaderlessError(); err != nil {
			return fmt.Errorf("a group coordinator is down: topic %s, %w; start its broker", offsetsTopic, err)
		}
		return nil
	}
	if len(m.downBrokers) == 0 {
		return nil
	}

	isHidden, err := s.hidesOffsetsTopic(ctx)
	if isHidden {
		return fmt.Errorf("broker %d of the source is down, and may be a group coordinator; start it, or allow "+
			"the user to Describe topic %s", m.downBrokers[0], offsetsTopic)
	}
	return err
}

// hidesOffsetsTopic sends a request by name, which tells a hidden topic from one that does not exist.
func (s *sourceCluster) hidesOffsetsTopic(ctx context.Context) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()

	req := kmsg.NewPtrMetadataRequest()
	req.Topics = []kmsg.MetadataRequestTopic{{Topic: new(offsetsTopic)}}
	resp, err := req.RequestWith(ctx, s.client)
	if err != nil {
		return false, fmt.Errorf("describe topic %s at the source: %w", offsetsTopic, err)
	}
	return len(resp.Topics) == 1 && resp.Topics[0].ErrorCode == kerr.TopicAuthorizationFailed.Code, nil
}

// probeCoordinators covers a broker that is down, and has no replica that the user may see. Kafka
// omits its consumer groups from a listing without an error.
func (s *sourceCluster) probeCoordinators(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()

	groups := probeGroups()
	err := s.findCoordinators(ctx, groups[:1]) // the source logs each denied name
	if err == nil {
		err = s.findCoordinators(ctx, groups)
	}
	return err
}

// probeGroups returns names with consecutive Java hash codes. Kafka assigns a consumer group by that
// code, so they cover all partitions of an offsets topic with up to 310 of them. The default is 50.
func probeGroups() (names []string) {
	for high := '0'; high <= '9'; high++ {
		for low := 'A'; low < 'A'+31; low++ {
			names = append(names, fmt.Sprintf("multiraftd-probe-%c%c", high, low))
		}
	}
	return names
}

func (s *sourceCluster) findCoordinators(ctx context.Context, groups []string) error {
	req := kmsg.NewPtrFindCoordinatorRequest()
	req.CoordinatorKeys = groups
	resp, err := req.RequestWith(ctx, s.client)
	for i := 0; err == nil && i < len(resp.Coordinators); i++ {
		err = kerr.ErrorForCode(resp.Coordinators[i].ErrorCode)
	}
	if err != nil {
		return fmt.Errorf("find the group coordinators of the source: %w", err)
	}
	return nil
}

// isCheapToLookUp reports whether the copier can look for first commits in every round.
func isCheapToLookUp(groups int, topics []*sourceTopic) bool {
	return groups*len(partitionsOf(topics...)) <= cheapOffsetLookupsMax
}

// topicsToLookUp returns the topics in which the given number of consumer groups must be checked for
// a first commit in an open transaction. If that is expensive, it first rules out such transactions.
func (s *sourceCluster) topicsToLookUp(
	ctx context.Context, m *sourceMetadata, groups int, topics []*sourceTopic,
) ([]*sourceTopic, error) {
	if isCheapToLookUp(groups, topics) || m.offsetsTopic == nil || m.coordinatorErr != nil {
		return topics, nil
	}

	partitions := partitionsOf(m.offsetsTopic)
	ends, err := s.listOffsets(ctx, highWatermark, partitions...)
	if err != nil {
		return nil, err
	}

	stable, err := s.listOffsets(ctx, lastStableOffset, partitions...)
	for at, end := range ends {
		if stable[at] < end {
			return topics, err
		}
	}
	return nil, err
}

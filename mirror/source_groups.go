package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	groupReadsTimeout = 8 * requestTimeout
	// These limits bound the memory for the source's consumer groups.
	sourceGroupsMax       = 50_000
	sourceOffsetsBytesMax = 32 << 20
	committedOffsetBytes  = 64 // counted for each offset, in addition to its metadata

	unknownCoordinator = -1
)

// sourceGroup is a consumer group of the source.
type sourceGroup struct {
	name       string
	hasMembers bool
	offsets    []committedOffset // sorted by topic and partition
	err        error             // why the offsets could not be read
	// unstableTopics holds the topics in which an open transaction has committed an offset.
	unstableTopics map[string]bool
}

type committedOffset struct {
	topicPartition
	offset   int64
	metadata string
}

// listGroups returns the selected groups of all types, sorted by name.
func (s *sourceCluster) listGroups(ctx context.Context, selects func(string) bool) ([]kadm.ListedGroup, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()

	listed, err := kadm.NewClient(s.client).ListGroups(ctx)
	if err != nil {
		return nil, fmt.Errorf("list the source's consumer groups: %w", err)
	}
	return slices.DeleteFunc(listed.Sorted(), func(g kadm.ListedGroup) bool { return !selects(g.Group) }), nil
}

// consumerGroups returns the selected consumer groups, sorted by name. It reads the members before
// the offsets, so a group without members has its final offsets.
func (s *sourceCluster) consumerGroups(
	ctx context.Context, selects func(string) bool, expected ...string,
) ([]sourceGroup, error) {
	listed, err := s.listGroups(ctx, selects)
	if err != nil {
		return nil, err
	}
	return s.readConsumerGroups(ctx, listed, expected...)
}

// readConsumerGroups also reads the expected consumer groups that are not listed. A listing silently
// omits a consumer group whose coordinator is down, or that the user may no longer describe.
func (s *sourceCluster) readConsumerGroups(
	ctx context.Context, listed []kadm.ListedGroup, expected ...string,
) ([]sourceGroup, error) {
	return s.readGroupsIn(ctx, nil, listed, expected)
}

// readGroupsIn is like readConsumerGroups, but also looks up each partition of the given topics. Kafka
// reveals a consumer group's first commit in a partition in no other way until its transaction ends.
func (s *sourceCluster) readGroupsIn(
	ctx context.Context, topics []*sourceTopic, listed []kadm.ListedGroup, expected []string,
) ([]sourceGroup, error) {
	isListed := map[string]bool{}
	for _, g := range listed {
		isListed[g.Group] = true
	}

	// Kafka accepts the empty group ID for compatibility, and this cluster does not.
	selected := slices.DeleteFunc(slices.Clone(listed), func(g kadm.ListedGroup) bool {
		return isShareGroup(g) || g.Group == ""
	})
	for _, name := range expected {
		if !isListed[name] {
			selected = append(selected, kadm.ListedGroup{Group: name, Coordinator: unknownCoordinator, State: "Empty"})
		}
	}
	if len(selected) > sourceGroupsMax {
		return nil, fmt.Errorf("the source has %d consumer groups, but the limit is %d; select fewer with --group",
			len(selected), sourceGroupsMax)
	}

	groups := make([]sourceGroup, len(selected))
	var bytes atomic.Int64

	// Without an overall limit, an unresponsive coordinator would cost one timeout per group.
	ctx, cancelReads := context.WithTimeout(ctx, groupReadsTimeout)
	defer cancelReads()

	errs := forEach(ctx, selected, func(ctx context.Context, i int, g kadm.ListedGroup) (err error) {
		groups[i].name = g.Group
		if bytes.Load() <= sourceOffsetsBytesMax {
			groups[i], err = s.readGroup(ctx, g, topics)
			bytes.Add(int64(groups[i].offsetBytes()))
		}
		return err
	})
	if bytes.Load() > sourceOffsetsBytesMax {
		return nil, fmt.Errorf(
			"the source's committed offsets exceed %d MiB; select fewer consumer groups with --group",
			sourceOffsetsBytesMax>>20)
	}

	for i, err := range errs {
		if err != nil && !errors.Is(err, kerr.GroupIDNotFound) { // a group may be deleted after it is listed
			groups[i].err = fmt.Errorf("read the committed offsets at the source: %w", err)
		}
	}
	return groups, nil
}

func (g *sourceGroup) offsetBytes() (bytes int) {
	for i, o := range g.offsets {
		bytes += committedOffsetBytes + len(o.metadata)
		if i == 0 || g.offsets[i-1].topic != o.topic {
			bytes += len(o.topic)
		}
	}
	return bytes
}

func (s *sourceCluster) readGroup(
	ctx context.Context, listed kadm.ListedGroup, topics []*sourceTopic,
) (g sourceGroup, err error) {
	g = sourceGroup{name: listed.Group, hasMembers: listed.State != "Empty" && listed.State != "Dead"}
	if listed.State == "" { // before Kafka 2.6
		described, err := kadm.NewClient(s.client).DescribeGroups(ctx, g.name)
		if err := cmp.Or(err, described.Error()); err != nil {
			return g, err
		}
		g.hasMembers = len(described[g.name].Members) > 0
	}

	if listed.Coordinator == unknownCoordinator {
		found := kadm.NewClient(s.client).FindGroupCoordinators(ctx, g.name)
		if err := found.Error(); err != nil {
			return g, err
		}
		listed.Coordinator = found[g.name].NodeID
	}

	// In this order, a transaction that ends in between is seen by the second request.
	var withFirstCommit map[string]bool
	if len(topics) > 0 && !g.hasMembers {
		if _, withFirstCommit, err = s.fetchOffsets(ctx, listed, topics, true); err != nil {
			return g, err
		}
	}

	g.offsets, g.unstableTopics, err = s.fetchOffsets(ctx, listed, nil, !g.hasMembers)
	if err != nil {
		return g, err
	}
	if len(g.unstableTopics) > 0 {
		g.offsets, _, err = s.fetchOffsets(ctx, listed, nil, false)
	}
	maps.Copy(g.unstableTopics, withFirstCommit)
	return g, err
}

// newOffsetFetchRequest requests all committed offsets if topics is empty.
func newOffsetFetchRequest(group string, topics []*sourceTopic) *kmsg.OffsetFetchRequest {
	// Version 8 moved the fields of both messages into a list of groups.
	req := kmsg.NewPtrOffsetFetchRequest()
	req.Group = group
	req.Groups = []kmsg.OffsetFetchRequestGroup{kmsg.NewOffsetFetchRequestGroup()}
	req.Groups[0].Group = group

	for _, t := range topics {
		partitions := make([]int32, len(t.leaders))
		for i := range partitions {
			partitions[i] = int32(i)
		}

		req.Topics = append(req.Topics, kmsg.OffsetFetchRequestTopic{Topic: t.name, Partitions: partitions})
		req.Groups[0].Topics = append(req.Groups[0].Topics,
			kmsg.OffsetFetchRequestGroupTopic{Topic: t.name, Partitions: partitions})
	}
	return req
}

// fetchOffsets addresses the coordinator directly. Otherwise franz-go would add the topics of the
// response to its cache, which has no size limit.
//
// If mustBeStable is set, it omits the offsets in an open transaction, and returns their topics. The
// next consumer would wait for that transaction, so the stored offset is not the final one.
func (s *sourceCluster) fetchOffsets(
	ctx context.Context, g kadm.ListedGroup, topics []*sourceTopic, mustBeStable bool,
) (offsets []committedOffset, unstableTopics map[string]bool, err error) {
	req := newOffsetFetchRequest(g.Group, topics)
	req.RequireStable = mustBeStable
	resp, err := req.RequestWith(ctx, s.client.Broker(int(g.Coordinator)))
	if err != nil {
		return nil, nil, err
	}

	errorCode := resp.ErrorCode
	unstableTopics = map[string]bool{}
	add := func(at topicPartition, offset int64, metadata *string, code int16) {
		if mustBeStable && code == kerr.UnstableOffsetCommit.Code {
			unstableTopics[at.topic] = true
			return
		}

		errorCode = cmp.Or(errorCode, code)
		if offset >= 0 {
			offsets = append(offsets, committedOffset{at, offset, *cmp.Or(metadata, new(""))})
		}
	}

	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			add(topicPartition{t.Topic, p.Partition}, p.Offset, p.Metadata, p.ErrorCode)
		}
	}
	for _, group := range resp.Groups {
		errorCode = cmp.Or(errorCode, group.ErrorCode)
		for _, t := range group.Topics {
			for _, p := range t.Partitions {
				add(topicPartition{t.Topic, p.Partition}, p.Offset, p.Metadata, p.ErrorCode)
			}
		}
	}

	if errorCode != 0 {
		return nil, nil, kerr.ErrorForCode(errorCode)
	}
	sortOffsets(offsets)
	return offsets, unstableTopics, nil
}

func unstableOffsetError(topic string) error {
	return fmt.Errorf("an open transaction has committed an offset in topic %s: %w", topic, kerr.UnstableOffsetCommit)
}

func sortOffsets(offsets []committedOffset) {
	slices.SortFunc(offsets, func(a, b committedOffset) int {
		return cmp.Or(cmp.Compare(a.topic, b.topic), cmp.Compare(a.partition, b.partition))
	})
}

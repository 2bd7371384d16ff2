package source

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

	"github.com/multiraftd/multiraftd/mirror/internal/bounded"
)

const (
	groupReadsTimeout = 8 * bounded.RequestTimeout
	// These limits bound the memory for the source's consumer groups.
	groupsMax            = 50_000
	offsetsBytesMax      = 32 << 20
	CommittedOffsetBytes = 64 // counted for each offset, in addition to its metadata

	unknownCoordinator = -1
)

// Group is a consumer group of the source.
type Group struct {
	Name       string
	HasMembers bool
	Offsets    []CommittedOffset // sorted by topic and partition
	Err        error             // why the offsets could not be read
	// UnstableTopics holds the topics in which an open transaction has committed an offset.
	UnstableTopics map[string]bool
}

// CommittedOffset is a group's offset in one partition.
type CommittedOffset struct {
	TopicPartition
	Offset   int64
	Metadata string
}

// ListGroups returns the selected groups of all types, sorted by name.
func (s *Cluster) ListGroups(ctx context.Context, selects func(string) bool) ([]kadm.ListedGroup, error) {
	ctx, cancel := context.WithTimeout(ctx, bounded.RequestTimeout)
	defer cancel()

	listed, err := kadm.NewClient(s.Client).ListGroups(ctx)
	if err != nil {
		return nil, fmt.Errorf("list the source's consumer groups: %w", err)
	}
	return slices.DeleteFunc(listed.Sorted(), func(g kadm.ListedGroup) bool { return !selects(g.Group) }), nil
}

// ConsumerGroups returns the selected consumer groups, sorted by name. It reads the members before
// the offsets, so a group without members has its final offsets.
func (s *Cluster) ConsumerGroups(
	ctx context.Context, selects func(string) bool, expected ...string,
) ([]Group, error) {
	listed, err := s.ListGroups(ctx, selects)
	if err != nil {
		return nil, err
	}
	return s.ReadConsumerGroups(ctx, listed, expected...)
}

// ReadConsumerGroups also reads the expected consumer groups that are not listed. A listing silently
// omits a consumer group whose coordinator is down, or that the user may no longer describe.
func (s *Cluster) ReadConsumerGroups(
	ctx context.Context, listed []kadm.ListedGroup, expected ...string,
) ([]Group, error) {
	return s.ReadGroupsIn(ctx, nil, listed, expected)
}

// ReadGroupsIn is like ReadConsumerGroups, but also looks up each partition of the given topics. Kafka
// reveals a consumer group's first commit in a partition in no other way until its transaction ends.
func (s *Cluster) ReadGroupsIn(
	ctx context.Context, topics []*Topic, listed []kadm.ListedGroup, expected []string,
) ([]Group, error) {
	isListed := map[string]bool{}
	for _, g := range listed {
		isListed[g.Group] = true
	}

	// Kafka accepts the empty group ID for compatibility, and this cluster does not.
	selected := slices.DeleteFunc(slices.Clone(listed), func(g kadm.ListedGroup) bool {
		return IsShareGroup(g) || g.Group == ""
	})
	for _, name := range expected {
		if !isListed[name] {
			selected = append(selected, kadm.ListedGroup{Group: name, Coordinator: unknownCoordinator, State: "Empty"})
		}
	}
	if len(selected) > groupsMax {
		return nil, fmt.Errorf("the source has %d consumer groups, but the limit is %d; select fewer with --group",
			len(selected), groupsMax)
	}

	groups := make([]Group, len(selected))
	var bytes atomic.Int64

	// Without an overall limit, an unresponsive coordinator would cost one timeout per group.
	ctx, cancelReads := context.WithTimeout(ctx, groupReadsTimeout)
	defer cancelReads()

	errs := bounded.ForEach(ctx, selected, func(ctx context.Context, i int, g kadm.ListedGroup) (err error) {
		groups[i].Name = g.Group
		if bytes.Load() <= offsetsBytesMax {
			groups[i], err = s.readGroup(ctx, g, topics)
			bytes.Add(int64(groups[i].offsetBytes()))
		}
		return err
	})
	if bytes.Load() > offsetsBytesMax {
		return nil, fmt.Errorf(
			"the source's committed offsets exceed %d MiB; select fewer consumer groups with --group",
			offsetsBytesMax>>20)
	}

	for i, err := range errs {
		if err != nil && !errors.Is(err, kerr.GroupIDNotFound) { // a group may be deleted after it is listed
			groups[i].Err = fmt.Errorf("read the committed offsets at the source: %w", err)
		}
	}
	return groups, nil
}

func (g *Group) offsetBytes() (bytes int) {
	for i, o := range g.Offsets {
		bytes += CommittedOffsetBytes + len(o.Metadata)
		if i == 0 || g.Offsets[i-1].Topic != o.Topic {
			bytes += len(o.Topic)
		}
	}
	return bytes
}

func (s *Cluster) readGroup(
	ctx context.Context, listed kadm.ListedGroup, topics []*Topic,
) (g Group, err error) {
	g = Group{Name: listed.Group, HasMembers: listed.State != "Empty" && listed.State != "Dead"}
	if listed.State == "" { // before Kafka 2.6
		described, err := kadm.NewClient(s.Client).DescribeGroups(ctx, g.Name)
		if err := cmp.Or(err, described.Error()); err != nil {
			return g, err
		}
		g.HasMembers = len(described[g.Name].Members) > 0
	}

	listed.Coordinator, err = s.findCoordinator(ctx, listed)
	if err != nil {
		return g, err
	}

	// In this order, a transaction that ends in between is seen by the second request.
	var withFirstCommit map[string]bool
	if len(topics) > 0 && !g.HasMembers {
		if _, withFirstCommit, err = s.fetchOffsets(ctx, listed, topics, true); err != nil {
			return g, err
		}
	}

	g.Offsets, g.UnstableTopics, err = s.fetchOffsets(ctx, listed, nil, !g.HasMembers)
	if err != nil {
		return g, err
	}
	if len(g.UnstableTopics) > 0 {
		g.Offsets, _, err = s.fetchOffsets(ctx, listed, nil, false)
	}
	maps.Copy(g.UnstableTopics, withFirstCommit)
	return g, err
}

func (s *Cluster) findCoordinator(ctx context.Context, g kadm.ListedGroup) (broker int32, err error) {
	if g.Coordinator != unknownCoordinator {
		return g.Coordinator, nil
	}

	found := kadm.NewClient(s.Client).FindGroupCoordinators(ctx, g.Group)
	return found[g.Group].NodeID, found.Error()
}

// newOffsetFetchRequest requests all committed offsets if topics is empty.
func newOffsetFetchRequest(group string, topics []*Topic) *kmsg.OffsetFetchRequest {
	// Version 8 moved the fields of both messages into a list of groups.
	req := kmsg.NewPtrOffsetFetchRequest()
	req.Group = group
	req.Groups = []kmsg.OffsetFetchRequestGroup{kmsg.NewOffsetFetchRequestGroup()}
	req.Groups[0].Group = group

	for _, t := range topics {
		partitions := make([]int32, len(t.Leaders))
		for i := range partitions {
			partitions[i] = int32(i)
		}

		req.Topics = append(req.Topics, kmsg.OffsetFetchRequestTopic{Topic: t.Name, Partitions: partitions})
		req.Groups[0].Topics = append(req.Groups[0].Topics,
			kmsg.OffsetFetchRequestGroupTopic{Topic: t.Name, Partitions: partitions})
	}
	return req
}

// fetchOffsets addresses the coordinator directly. Otherwise franz-go would add the topics of the
// response to its cache, which has no size limit.
//
// If mustBeStable is set, it omits the offsets in an open transaction, and returns their topics. The
// next consumer would wait for that transaction, so the stored offset is not the final one.
func (s *Cluster) fetchOffsets(
	ctx context.Context, g kadm.ListedGroup, topics []*Topic, mustBeStable bool,
) (offsets []CommittedOffset, unstableTopics map[string]bool, err error) {
	req := newOffsetFetchRequest(g.Group, topics)
	req.RequireStable = mustBeStable
	resp, err := req.RequestWith(ctx, s.Client.Broker(int(g.Coordinator)))
	if err != nil {
		return nil, nil, err
	}

	errorCode := resp.ErrorCode
	unstableTopics = map[string]bool{}
	add := func(at TopicPartition, offset int64, metadata *string, code int16) {
		if mustBeStable && code == kerr.UnstableOffsetCommit.Code {
			unstableTopics[at.Topic] = true
			return
		}

		errorCode = cmp.Or(errorCode, code)
		if offset >= 0 {
			offsets = append(offsets, CommittedOffset{at, offset, *cmp.Or(metadata, new(""))})
		}
	}

	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			add(TopicPartition{t.Topic, p.Partition}, p.Offset, p.Metadata, p.ErrorCode)
		}
	}
	for _, group := range resp.Groups {
		errorCode = cmp.Or(errorCode, group.ErrorCode)
		for _, t := range group.Topics {
			for _, p := range t.Partitions {
				add(TopicPartition{t.Topic, p.Partition}, p.Offset, p.Metadata, p.ErrorCode)
			}
		}
	}

	if errorCode != 0 {
		return nil, nil, kerr.ErrorForCode(errorCode)
	}
	sortOffsets(offsets)
	return offsets, unstableTopics, nil
}

// UnstableOffsetError returns the error for a topic in Group.UnstableTopics.
func UnstableOffsetError(topic string) error {
	return fmt.Errorf("an open transaction has committed an offset in topic %s: %w", topic, kerr.UnstableOffsetCommit)
}

func sortOffsets(offsets []CommittedOffset) {
	slices.SortFunc(offsets, func(a, b CommittedOffset) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
	})
}

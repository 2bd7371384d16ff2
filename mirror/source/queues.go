package source

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/internal/kafkatag"
	"github.com/multiraftd/multiraftd/mirror/internal/bounded"
	"github.com/multiraftd/multiraftd/raftcore/share"
)

// Queue is a share group of the source.
type Queue struct {
	// Offsets holds the start offsets, below which all records are finished or dead. Kafka exposes no
	// other delivery state. A partition without a start offset has 0, because Kafka may have delivered
	// any of its records without storing that.
	Group
	// ConsumersOnly holds the topics that only Kafka consumers receive.
	ConsumersOnly map[string]bool
	// DeadLettersApproved holds the topics for which the dead-letter topic was chosen.
	DeadLettersApproved map[string]bool
	// WithDeadRecords holds the topics in which a multiraftd source keeps a dead record below a start offset.
	WithDeadRecords []string
	// Settings omits the values that are the default in both clusters.
	Settings map[string]string
	// PartialErr is why Settings is nil, or a topic lacks a partition in Offsets.
	PartialErr error
	// Topics holds the topics that the queue reads.
	Topics map[string]bool
}

// IsShareGroup reports whether g is a share group (KIP-932).
func IsShareGroup(g kadm.ListedGroup) bool { return strings.EqualFold(g.GroupType, "share") }

// LookUpQueues is like ReadQueues, for names that a listing has omitted. It does so silently if the
// coordinator is down. A queue that does not exist has no topics.
func (s *Cluster) LookUpQueues(ctx context.Context, names []string) []Queue {
	var listed []kadm.ListedGroup
	for _, name := range names {
		listed = append(listed,
			kadm.ListedGroup{Group: name, GroupType: "share", Coordinator: unknownCoordinator, State: "Empty"})
	}
	return s.ReadQueues(ctx, listed)
}

// ReadQueues returns the share groups among the listed groups.
func (s *Cluster) ReadQueues(ctx context.Context, listed []kadm.ListedGroup) []Queue {
	ctx, cancel := context.WithTimeout(ctx, groupReadsTimeout)
	defer cancel()

	listed = slices.DeleteFunc(slices.Clone(listed), func(g kadm.ListedGroup) bool { return !IsShareGroup(g) })
	queues := make([]Queue, len(listed))
	var bytes atomic.Int64
	errs := bounded.ForEach(ctx, listed, func(ctx context.Context, i int, g kadm.ListedGroup) error {
		q := &queues[i]
		q.Name, q.HasMembers = g.Group, g.State != "Empty" && g.State != "Dead"
		if bytes.Load() > offsetsBytesMax {
			return fmt.Errorf("the start offsets of all queues exceed %d MiB", offsetsBytesMax>>20)
		}

		err := s.readStartOffsets(ctx, g, q)
		bytes.Add(int64(q.offsetBytes()))
		if err == nil && len(q.Topics) > 0 {
			q.PartialErr = cmp.Or(q.PartialErr, s.readQueueSettings(ctx, q))
		}
		return err
	})

	for i, err := range errs {
		if err != nil && !errors.Is(err, kerr.GroupIDNotFound) {
			queues[i].Err = fmt.Errorf("read the start offsets at the source: %w", markNotOffered(err))
		}
	}
	return queues
}

func (s *Cluster) readStartOffsets(ctx context.Context, g kadm.ListedGroup, q *Queue) error {
	coordinator, err := s.findCoordinator(ctx, g)
	if err != nil {
		return err
	}

	req := kmsg.NewPtrDescribeShareGroupOffsetsRequest()
	req.Groups = []kmsg.DescribeShareGroupOffsetsRequestGroup{{GroupID: g.Group}}
	resp, err := req.RequestWith(ctx, s.Client.Broker(int(coordinator)))
	if err != nil {
		return err
	}
	if len(resp.Groups) != 1 {
		return fmt.Errorf("the response describes %d groups", len(resp.Groups))
	}

	q.Topics, q.ConsumersOnly, q.DeadLettersApproved = map[string]bool{}, map[string]bool{}, map[string]bool{}
	for _, t := range resp.Groups[0].Topics {
		q.Topics[t.Topic] = true
		q.ConsumersOnly[t.Topic] = kafkatag.ConsumersOnly.IsIn(&t.UnknownTags)
		q.DeadLettersApproved[t.Topic] = kafkatag.DeadLettersApproved.IsIn(&t.UnknownTags)
		if kafkatag.DeadRecords.IsIn(&t.UnknownTags) {
			q.WithDeadRecords = append(q.WithDeadRecords, t.Topic)
		}

		for _, p := range t.Partitions {
			at := TopicPartition{t.Topic, p.Partition}
			if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
				q.PartialErr = fmt.Errorf("read the start offset of %v at the source: %w", at, err)
				continue
			}
			q.Offsets = append(q.Offsets, CommittedOffset{TopicPartition: at, Offset: max(0, p.StartOffset)})
		}
	}

	sortOffsets(q.Offsets)
	return kerr.ErrorForCode(resp.Groups[0].ErrorCode)
}

func (s *Cluster) readQueueSettings(ctx context.Context, q *Queue) error {
	described, err := s.describeConfig(ctx, kmsg.ConfigResourceTypeGroupConfig, q.Name)
	if err != nil {
		return fmt.Errorf("read the settings at the source, which needs DescribeConfigs on the group: %w", err)
	}

	q.Settings = map[string]string{}
	for _, d := range described.Configs {
		i := slices.IndexFunc(share.ConfigKeys, func(k share.ConfigKey) bool { return k.Name == d.Name })
		isSet := d.Source == kmsg.ConfigSourceGroupConfig
		if i >= 0 && d.Value != nil && (isSet || *d.Value != share.ConfigKeys[i].Default) {
			q.Settings[d.Name] = *d.Value
		}
	}
	return nil
}

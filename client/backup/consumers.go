package backup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/multiraftd/multiraftd/client"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// committedAtOnce bounds one request: what consumers note with a position may be long.
const committedAtOnce = 500

// RestoredGroup is the result of restoring one consumer group.
type RestoredGroup struct {
	Name string
	Left string // why the consumer group was left unchanged; empty if its offsets were restored
}

// resumption is what consumer groups are to go on from, when the records are there.
type resumption struct {
	*restore
	restored []Restored
	offsets  map[string][]*multiraftv1.OffsetToCommit // by group
}

// resume lets consumer groups go on where they were. One that has come to something else meanwhile, or has members, stays as it is.
func (r *restore) resume(ctx context.Context, restored []Restored) error {
	if r.options.NoConsumers {
		return nil
	}
	s := &resumption{restore: r, restored: restored, offsets: map[string][]*multiraftv1.OffsetToCommit{}}
	for i := range restored {
		s.collect(&restored[i])
	}
	groups := slices.Sorted(maps.Keys(s.offsets))
	if len(groups) == 0 {
		return nil
	}
	version, err := r.clusterVersion(ctx)
	if err != nil {
		return err
	}
	left := make([]string, len(groups))
	err = each(ctx, partitionsAtOnce, len(groups), func(ctx context.Context, i int) (err error) {
		if version < consumersSince {
			left[i] = fmt.Sprintf("this cluster does not support consumer groups until it is upgraded to cluster version %d or later", consumersSince)
			return nil
		}
		left[i], err = s.commit(ctx, groups[i])
		r.progress.moves.Add(1)
		return err
	})
	if err != nil {
		return fmt.Errorf("restore: %w", err)
	}
	for i := range restored {
		for j := range restored[i].Groups {
			g := &restored[i].Groups[j]
			at, _ := slices.BinarySearch(groups, g.Name)
			g.Left = left[at]
		}
	}
	return nil
}

func (r *restore) clusterVersion(ctx context.Context) (uint32, error) {
	ask, cancel := withTimeout(ctx, r.options.Timeout)
	defer cancel()
	st, err := r.client.ClusterStatus(ask)
	return st.GetVersion(), err
}

// collect notes what is to be committed in a topic, and by whom.
func (s *resumption) collect(to *Restored) {
	names := map[string]bool{}
	for i := range to.Topic.Partitions {
		part := &to.Topic.Partitions[i]
		for _, at := range part.Positions {
			names[at.Group] = true
			s.offsets[at.Group] = append(s.offsets[at.Group], &multiraftv1.OffsetToCommit{TopicId: to.ID, Partition: part.Partition,
				Offset: at.Offset - s.shift(part), Metadata: at.Metadata})
		}
	}
	for _, name := range slices.Sorted(maps.Keys(names)) {
		to.Groups = append(to.Groups, RestoredGroup{Name: name})
	}
}

// commit says why a group was left as it is, if it was.
func (s *resumption) commit(ctx context.Context, group string) (left string, err error) {
	ask, cancel := withTimeout(ctx, s.options.Timeout)
	defer cancel()
	there, err := s.client.DescribeConsumerGroup(ask, group)
	switch {
	case errors.Is(err, client.UnknownConsumerGroup):
	case err != nil:
		return "", err
	case len(there.GetMembers()) > 0:
		return "the consumer group has active members", nil
	case !s.asInBackup(there):
		return "the consumer group already has committed offsets that differ from the backup", nil
	}
	for some := range slices.Chunk(s.offsets[group], committedAtOnce) {
		err := s.client.CommitOffsets(ask, group, some...)
		if errors.Is(err, client.ConsumerGroupInUse) {
			return "the consumer group has active members", nil
		}
		if err != nil {
			return "", err
		}
	}
	return "", nil
}

// asInBackup says whether all that a group has committed in the cluster is what the backup says: then it is as a restore has left it,
// of these topics or of others, and loses nothing.
func (s *resumption) asInBackup(there *multiraftv1.DescribeConsumerGroupResponse) bool {
	return !slices.ContainsFunc(there.GetPositions(), func(p *multiraftv1.ConsumerPosition) bool {
		return p.Committed != nil && !s.has(there.GetGroup(), p)
	})
}

func (s *resumption) has(group string, p *multiraftv1.ConsumerPosition) bool {
	t, ok := s.manifest.topic(p.GetTopic())
	if i := slices.IndexFunc(s.restored, func(r Restored) bool { return r.ID == p.GetTopicId() }); i >= 0 {
		t, ok = s.restored[i].Topic, true
	}
	if !ok || int(p.GetPartition()) >= len(t.Partitions) {
		return false
	}
	part := &t.Partitions[p.GetPartition()]
	return slices.ContainsFunc(part.Positions, func(at Position) bool {
		return at.Group == group && at.Offset-s.shift(part) == p.GetCommitted() && at.Metadata == p.GetMetadata()
	})
}

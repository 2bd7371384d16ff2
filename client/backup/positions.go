package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/multiraftd/multiraftd/client"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// consumersSince is the version of a cluster from which on it has consumer groups, and topics that begin at any offset.
const consumersSince = 4

// Most bytes of a group's name and of what it notes with a position, as in the cluster.
const (
	groupBytesMax = 1024
	noteBytesMax  = 4096
)

func (p *Partition) checkPositions(t *Topic) error {
	for i := range p.Positions {
		switch at := &p.Positions[i]; {
		case at.Group == "" || len(at.Group) > groupBytesMax || len(at.Metadata) > noteBytesMax:
			return damaged(manifestName, "partition %s/%d: consumer group %.80q has an invalid name, or the metadata of its committed offset is too large (%d bytes)", t.Name, p.Partition, at.Group, len(at.Metadata))
		case i > 0 && at.Group <= p.Positions[i-1].Group:
			return damaged(manifestName, "partition %s/%d: consumer groups are not sorted by name: %.80q is listed after %.80q", t.Name, p.Partition, at.Group, p.Positions[i-1].Group)
		case at.Offset < p.Start || at.Offset > p.End:
			return damaged(manifestName, "partition %s/%d: consumer group %.80q has committed offset %d, outside the backed-up offsets %d to %d", t.Name, p.Partition, at.Group, at.Offset, p.Start, p.End)
		}
	}
	return nil
}

// ConsumerGroups returns the sorted names of the consumer groups that have committed offsets in
// m.Topics. For a backup with restore points, call it on the result of Latest or At.
func (m *Manifest) ConsumerGroups() (names []string) {
	for i := range m.Topics {
		for _, p := range m.Topics[i].Partitions {
			for _, at := range p.Positions {
				names = append(names, at.Group)
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// place is a partition in the cluster.
type place struct {
	topic     uint64
	partition uint32
}

// positions are how far consumer groups have come. They are read before the first partition is copied: who has committed an offset has
// read the records before it, so these are there, and are copied. The other way round records would be copied, read and committed in
// this order, and what a group goes on from would not be in the backup.
type positions struct {
	at map[place][]Position
	// What was not within what was copied, for people.
	beyond, before []string
}

// readPositions asks for those of all groups.
func (b *run) readPositions(ctx context.Context) error {
	if b.options.NoConsumers {
		return nil
	}
	if b.version < consumersSince {
		b.note("committed offsets were not backed up: consumer groups require cluster version %d or later", consumersSince)
		return nil
	}
	b.progress.begin("reading consumer groups", 0, 0)
	ask, cancel := withTimeout(ctx, b.options.Timeout)
	defer cancel()
	groups, err := b.client.ListConsumerGroups(ask)
	if err != nil {
		return fmt.Errorf("backup: %w; use --no-consumers to back up without committed offsets", err)
	}
	b.progress.moves.Add(1)
	answers := make([]*multiraftv1.DescribeConsumerGroupResponse, len(groups))
	err = each(ctx, partitionsAtOnce, len(groups), func(ctx context.Context, i int) (err error) {
		ask, cancel := withTimeout(ctx, b.options.Timeout)
		defer cancel()
		answers[i], err = b.client.DescribeConsumerGroup(ask, groups[i].GetGroup())
		b.progress.moves.Add(1)
		if errors.Is(err, client.UnknownConsumerGroup) { // it is gone since
			return nil
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("backup: %w", err)
	}
	b.positions.at = map[place][]Position{}
	for _, a := range answers {
		b.positions.add(a)
	}
	return nil
}

func (p *positions) add(group *multiraftv1.DescribeConsumerGroupResponse) {
	for _, at := range group.GetPositions() {
		if at.Committed != nil {
			in := place{at.GetTopicId(), at.GetPartition()}
			p.at[in] = append(p.at[in], Position{group.GetGroup(), at.GetCommitted(), at.GetCommittedTimeMs(), at.GetMetadata()})
		}
	}
}

// in returns those in a partition that was copied, within what was copied. Who had come further than its end had committed an offset
// that there was not, and who was before its start goes on with the first record that is left, whatever its program does with offsets
// that are gone.
func (p *positions) in(t *Topic, copied *Partition) []Position {
	all := p.at[place{t.ID, copied.Partition}]
	slices.SortFunc(all, func(a, b Position) int { return cmp.Compare(a.Group, b.Group) })
	for i := range all {
		at := &all[i]
		was := at.Offset
		at.Offset = min(max(was, copied.Start), copied.End)
		text := fmt.Sprintf("consumer group %s in partition %s/%d (offset %d stored as %d)", at.Group, t.Name, copied.Partition, was, at.Offset)
		switch {
		case was > at.Offset:
			p.beyond = append(p.beyond, text)
		case was < at.Offset:
			p.before = append(p.before, text)
		}
	}
	return all
}

func (b *run) notePositions() {
	if moved := b.positions.beyond; len(moved) > 0 {
		b.note("these committed offsets were past the end of the backed-up records, so the backup stores the end offset instead: %s", some(moved))
	}
	if moved := b.positions.before; len(moved) > 0 {
		b.note("these committed offsets were before the first backed-up record, so the backup stores the start offset instead: %s", some(moved))
	}
}

package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/multiraftd/multiraftd/internal/usertext"
	"github.com/multiraftd/multiraftd/mirror/internal/bounded"
	"github.com/multiraftd/multiraftd/mirror/source"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// backGroup is a consumer group of this cluster with offsets in the selected topics.
type backGroup struct {
	hasMembers bool
	offsets    []*backOffset
}

type backOffset struct {
	source.CommittedOffset
	translated int64 // the source's offset of the same position
}

// readLocalGroups returns the consumer groups by name, and registers their offsets for translation.
func (r *rollback) readLocalGroups(ctx context.Context) (map[string]*backGroup, error) {
	partitions := map[source.TopicPartition]*backPartition{}
	for _, t := range r.topics {
		for _, p := range t.partitions {
			partitions[p.TopicPartition] = p
		}
	}

	listCtx, cancel := context.WithTimeout(ctx, bounded.RequestTimeout)
	defer cancel()

	listed, err := r.Local.ListConsumerGroups(listCtx)
	if err != nil {
		return nil, err
	}

	groups := map[string]*backGroup{}
	for _, summary := range listed {
		g, err := r.readLocalGroup(ctx, summary.GetGroup(), partitions)
		if err != nil {
			return nil, err
		}
		if len(g.offsets) > 0 {
			groups[summary.GetGroup()] = g
		}
	}

	for _, p := range partitions {
		slices.SortFunc(p.positions, func(a, b *backOffset) int { return cmp.Compare(a.Offset, b.Offset) })
	}
	return groups, nil
}

func (r *rollback) readLocalGroup(
	ctx context.Context, name string, partitions map[source.TopicPartition]*backPartition,
) (*backGroup, error) {
	ctx, cancel := context.WithTimeout(ctx, bounded.RequestTimeout)
	defer cancel()

	desc, err := r.Local.DescribeConsumerGroup(ctx, name)
	if err != nil {
		return nil, err
	}

	g := &backGroup{hasMembers: len(desc.GetMembers()) > 0}
	for _, at := range desc.GetPositions() {
		p := partitions[source.TopicPartition{Topic: at.GetTopic(), Partition: int32(at.GetPartition())}]
		if p == nil || at.Committed == nil || at.GetTopicId() != p.parent.GetTopicId() {
			continue
		}

		committed := source.CommittedOffset{
			TopicPartition: p.TopicPartition,
			Offset:         at.GetCommitted(),
			Metadata:       at.GetMetadata(),
		}
		o := &backOffset{committed, at.GetCommitted()}
		g.offsets = append(g.offsets, o)
		if o.Offset > p.cut {
			p.positions = append(p.positions, o)
		}
	}
	return g, nil
}

func (r *rollback) commitGroups(ctx context.Context, groups map[string]*backGroup) error {
	meta, err := r.Source.Metadata(ctx, 0)
	if err != nil {
		return err
	}

	// A listing omits the groups of a coordinator that is down. If they counted as new, a commit
	// could lower their offsets.
	names := slices.Sorted(maps.Keys(groups))
	listed, err := r.Source.ConsumerGroups(ctx, func(name string) bool { return groups[name] != nil }, names...)
	if err != nil {
		return meta.ExplainCoordinatorError(err)
	}

	atSource := map[string]source.Group{}
	for _, g := range listed {
		atSource[g.Name] = g
	}

	for _, name := range names {
		if err := r.commitGroup(ctx, name, groups[name], atSource[name]); err != nil {
			r.result.addError("group "+name,
				fmt.Errorf("copy the committed offsets: %w", meta.ExplainCoordinatorError(err)))
			continue
		}
		r.result.Groups = append(r.result.Groups, name)
	}
	return ctx.Err()
}

// commitGroup never lowers an offset, because the group may have resumed at the source since an
// earlier call, or may never have left it.
func (r *rollback) commitGroup(ctx context.Context, name string, g *backGroup, atSource source.Group) error {
	current := map[source.TopicPartition]int64{}
	for _, o := range atSource.Offsets {
		current[o.TopicPartition] = o.Offset
	}

	var commits kadm.Offsets
	isAhead := false
	for _, o := range g.offsets {
		at, exists := current[o.TopicPartition]
		isAhead = isAhead || at > o.translated
		if !exists || at < o.translated {
			commits.Add(kadm.Offset{
				Topic:       o.Topic,
				Partition:   o.Partition,
				At:          o.translated,
				LeaderEpoch: -1,
				Metadata:    o.Metadata,
			})
		}
	}

	if isAhead {
		r.result.addNote("group "+name, "the source has higher committed offsets, which were kept",
			"to read records again, use kafka-consumer-groups.sh --reset-offsets")
	}

	switch {
	case g.hasMembers:
		return errors.New("the group has members in this cluster, which must be stopped")
	case atSource.Err != nil || len(commits) == 0:
		return atSource.Err
	case atSource.HasMembers:
		return errors.New("the group has members at the source, which must be stopped")
	}

	ctx, cancel := context.WithTimeout(ctx, bounded.RequestTimeout)
	defer cancel()

	return kadm.NewClient(r.Source.Client).CommitAllOffsets(ctx, name, commits)
}

func (r *rollback) listLocalTransactions(ctx context.Context) ([]*multiraftv1.TransactionSummary, error) {
	ctx, cancel := context.WithTimeout(ctx, bounded.RequestTimeout)
	defer cancel()

	resp, err := r.Local.ListTransactions(ctx, "", false)
	return resp.GetTransactions(), err
}

// checkNoPendingOffsets fails if one of the transactions is still open, and has offsets. A transaction
// does not reveal its consumer groups, but those of a running application end within a moment.
func (r *rollback) checkNoPendingOffsets(ctx context.Context, earlier []*multiraftv1.TransactionSummary) error {
	return cmp.Or(bounded.ForEach(ctx, earlier, func(
		ctx context.Context, _ int, t *multiraftv1.TransactionSummary,
	) error {
		now, err := r.Local.DescribeTransaction(ctx, t.GetTransactionalId())
		if err != nil || !now.GetHasOffsets() || now.GetTransaction().GetStartMs() != t.GetStartMs() {
			return err
		}
		return fmt.Errorf("an open transaction in this cluster may change committed offsets; let its producer end it, "+
			"or run %s, and run the command again", usertext.Command("mrctl txn abort %s", t.GetTransactionalId()))
	})...)
}

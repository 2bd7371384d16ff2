package mirror

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/multiraftd/multiraftd/internal/safety"
	"github.com/multiraftd/multiraftd/internal/usertext"
	"github.com/multiraftd/multiraftd/mirror/clusters"
	"github.com/multiraftd/multiraftd/mirror/source"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// groupSelector decides which consumer groups get offsets in which topic.
type groupSelector struct {
	flags clusters.Filter
	// byTopic holds the copier's filter. It is nil for a topic whose copier has not stored one.
	byTopic    map[uint64]*clusters.Filter
	distinct   []*clusters.Filter
	isReported map[string]bool
}

func (in *inspector) newGroupSelector(r *inspection) *groupSelector {
	s := &groupSelector{flags: in.groups, byTopic: map[uint64]*clusters.Filter{}, isReported: map[string]bool{}}
	for _, g := range r.mirrors.GetGroups() {
		s.isReported[g.GetGroup()] = true
	}

	for _, t := range r.withOffsets() {
		f := in.filters.compile(t.GetSource().GetSelection().GetGroups())
		if len(in.groups.Include) > 0 {
			f = &s.flags
		}

		s.byTopic[t.GetTopicId()] = f
		if !slices.Contains(s.distinct, f) {
			s.distinct = append(s.distinct, f)
		}
	}
	return s
}

// mayMatter reports whether any topic can select a consumer group.
func (s *groupSelector) mayMatter(group string) bool {
	return s.flags.Matches(group) &&
		slices.ContainsFunc(s.distinct, func(f *clusters.Filter) bool { return f == nil || f.Matches(group) })
}

// selects falls back to the copier's reports if the topic has no stored filter. Without a current
// report, the selection is unknown.
func (s *groupSelector) selects(t *inspectedTopic, group string) (isSelected, isKnown bool) {
	if f := s.byTopic[t.GetTopicId()]; f != nil {
		return f.Matches(group), true
	}
	return s.isReported[group], safety.HasCurrentReport(t.MirroredTopic)
}

func (in *inspector) inspectGroups(ctx context.Context, r *inspection) {
	var topics []*multiraftv1.MirroredTopic
	for _, t := range r.withOffsets() {
		topics = append(topics, t.MirroredTopic)
	}
	if len(topics) == 0 {
		return
	}

	selector := in.newGroupSelector(r)
	atSource, here, err := in.readGroups(ctx, r, selector, topics)
	if err != nil {
		for _, t := range r.withOffsets() {
			t.Errors = append(t.Errors, clusters.RiskOfError("the consumer groups cannot be read", t.GetName(), err))
		}
		return
	}

	if err := r.meta.CoordinatorErr; err != nil {
		for _, t := range r.following() {
			t.Errors = append(t.Errors, clusters.RiskOfError("some consumer groups cannot be listed", t.GetName(), err))
		}
	} else if len(r.following()) > 0 {
		risks := risksOfHiddenCoordinators(ctx, in.Source, r.meta)
		for _, t := range r.following() {
			t.Errors = append(t.Errors, risks...)
		}
	}

	r.groups = clusters.PairGroups(topics, atSource, here)
	unread := slices.DeleteFunc(slices.Clone(atSource), func(g source.Group) bool {
		return g.Err == nil && len(g.UnstableTopics) == 0
	})
	for _, t := range r.withOffsets() {
		r.groups[t.GetTopicId()] = slices.DeleteFunc(r.groups[t.GetTopicId()], func(g *clusters.GroupPair) bool {
			g.IsReset = slices.Contains(in.resetGroups, g.Name)
			g.IsPromoted = t.GetPromoted()
			isSelected, isKnown := selector.selects(t, g.Name)
			if !isKnown && !t.GetPromoted() {
				t.Errors = append(t.Errors, safety.Risk{
					Severity: safety.Pending,
					What:     "the copier's --group is unknown",
					Why:      "no filter is stored with the topics, and the copier has not reported recently",
					Try:      safety.NameGroups.For(""),
				})
			}
			return !isSelected
		})

		// A consumer group that cannot be read may have offsets in any topic.
		for _, g := range unread {
			err := g.Err
			if g.UnstableTopics[t.GetName()] {
				err = cmp.Or(err, source.UnstableOffsetError(t.GetName()))
			}
			if isSelected, isKnown := selector.selects(t, g.Name); err != nil && (isSelected || !isKnown) {
				t.Errors = append(t.Errors, riskOfGroupError(g.Name, err))
			}
		}
		t.HasGroups, t.Groups = true, r.groups.GroupsOf(t.GetTopicId())
	}
}

func (in *inspector) readGroups(
	ctx context.Context, r *inspection, selector *groupSelector, topics []*multiraftv1.MirroredTopic,
) (atSource []source.Group, here clusters.LocalGroups, err error) {
	here, err = in.DescribeLocalGroups(ctx, selector.mayMatter)
	if err != nil {
		return nil, nil, err
	}

	listed, err := in.Source.ListGroups(ctx, func(string) bool { return true })
	if err != nil {
		return nil, nil, err
	}

	var omitted []string
	listed = slices.DeleteFunc(listed, func(g kadm.ListedGroup) bool {
		if !source.IsShareGroup(g) && (g.Group == "" || !selector.mayMatter(g.Group)) {
			omitted = append(omitted, clusters.ReportText(g.Group))
			return true
		}
		return false
	})
	if len(omitted) > 0 {
		r.notes = append(r.notes, safety.Risk{
			Severity: safety.Note,
			What:     "the offsets of some consumer groups are not copied",
			Why:      clusters.SummarizeNames(omitted) + " are excluded, or have an empty name",
		})
	}

	var sources []*source.Topic
	for _, t := range r.withOffsets() {
		sources = append(sources, t.source)
	}
	sources, err = in.Source.TopicsToLookUp(ctx, r.meta, len(listed), sources)
	if err != nil {
		return nil, nil, err
	}

	atSource, err = in.Source.ReadGroupsIn(ctx, sources, listed, here.WithCopiedOffsets(topics))
	return atSource, here, err
}

func riskOfGroupError(group string, err error) safety.Risk {
	what := fmt.Sprintf("the offsets of consumer group %s cannot be copied", usertext.Word(group))
	r := clusters.RiskOfError(what, group, err)
	if clusters.Diagnose(err).Advice != safety.Finalize {
		r.Try = safety.FixOrExcludeGroup.For(group)
	}
	return r
}

func risksOfHiddenCoordinators(ctx context.Context, s *source.Cluster, m *source.Metadata) safety.Risks {
	if m.OffsetsTopic != nil {
		return nil
	}

	isHidden, err := s.HidesOffsetsTopic(ctx)
	if err != nil {
		return safety.Risks{clusters.RiskOfError("the group coordinators cannot be checked", "", err)}
	}
	if !isHidden {
		return nil
	}

	err = s.ProbeCoordinators(ctx)
	if err == nil {
		return nil
	}

	risk := clusters.RiskOfError("the source may omit consumer groups whose coordinator is down", "", err)
	risk.Try = safety.ShowCoordinators.For("")
	return safety.Risks{risk}
}

package mirror

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/multiraftd/multiraftd/internal/safety"
	"github.com/multiraftd/multiraftd/internal/usertext"
	"github.com/multiraftd/multiraftd/mirror/clusters"
	"github.com/multiraftd/multiraftd/mirror/source"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// risksOfUnmirrored covers the source topics that a promotion of all topics would leave behind. Such
// a topic is an obstacle unless it was left out on purpose.
func (p *promoter) risksOfUnmirrored(r *inspection) (risks safety.Risks) {
	omitted := maps.Clone(r.meta.Topics)
	for _, t := range r.mirrors.GetTopics() {
		if t.GetSource().GetClusterId() == r.meta.ClusterID && !p.cfg.ExcludeTopics.Match(t.GetName()) {
			delete(omitted, t.GetName())
		}
	}

	skipped := map[string]*multiraftv1.MirrorTopicReport{}
	for _, t := range r.mirrors.GetSkippedTopics() {
		skipped[t.GetName()] = t
	}

	filters := p.topicFiltersOf(r)
	var excluded []string
	for _, name := range slices.Sorted(maps.Keys(omitted)) {
		isSelected := slices.ContainsFunc(filters, func(f *clusters.Filter) bool {
			return f.SelectsNewTopic(r.meta, name)
		})
		switch {
		case p.cfg.ExcludeTopics.Match(name), !isSelected, name == source.SchemasTopic && p.cfg.Omissions.NoSchemas:
			excluded = append(excluded, name)
		case skipped[name] != nil:
			risks = append(risks, risksOfSkipped(skipped[name])...)
		default:
			risks = append(risks, safety.Risk{
				Severity: safety.Pending,
				What:     fmt.Sprintf("source topic %s is not mirrored", name),
				Why:      "the copier has not created it, and it is not known to be excluded",
				Try:      safety.CopyOrExclude.For(name),
			})
		}
	}

	if len(excluded) > 0 {
		risks = append(risks, safety.Risk{
			Severity: safety.Note,
			What:     fmt.Sprintf("source topics are excluded from the promotion (%d)", len(excluded)),
			Why:      clusters.SummarizeNames(excluded),
		})
	}
	return risks
}

// topicFiltersOf returns the filters of the copiers. A copier without a stored filter counts as
// selecting the topics that it reports as skipped, or all topics if it has not reported.
func (p *promoter) topicFiltersOf(r *inspection) (filters []*clusters.Filter) {
	topics := clusters.Following(r.selected())
	if len(topics) == 0 {
		topics = r.selected()
	}

	all, reported := &clusters.Filter{}, &clusters.Filter{Include: exactNames(r.mirrors.GetSkippedTopics())}
	for _, t := range topics {
		f := p.filters.compile(t.GetSource().GetSelection().GetTopics())
		switch {
		case f != nil:
		case !safety.HasCurrentReport(t) && !t.GetPromoted():
			f = all
		case len(reported.Include) > 0:
			f = reported
		default:
			continue
		}

		if !slices.Contains(filters, f) {
			filters = append(filters, f)
		}
	}
	return filters
}

func risksOfSkipped(t *multiraftv1.MirrorTopicReport) (risks safety.Risks) {
	for _, p := range t.GetProblems() {
		risks = append(risks, safety.RiskOf(safety.Failure, p))
	}
	return risks
}

// reportedRisks returns what the copier's reports show to be missing from following topics.
func reportedRisks(
	topics []*multiraftv1.MirroredTopic, mirrors *multiraftv1.ListMirrorsResponse, isAll bool,
	excluded clusters.Patterns,
) (risks safety.Risks) {
	if len(topics) == 0 {
		return nil
	}

	add := func(what, why string) {
		risks = append(risks, safety.Risk{Severity: safety.Pending, What: what, Why: why})
	}

	var offsetsAge time.Duration
	hasOffsets := true
	for _, t := range topics {
		risks = append(risks, safety.Assess(t, nil)...)
		risks = append(risks, safety.OutdatedRisks(t)...)
		report := t.GetReport()
		offsetsAge = max(offsetsAge, time.Duration(report.GetOffsetsAgeMs()+t.GetReportAgeMs())*time.Millisecond)
		hasOffsets = hasOffsets && report != nil && report.OffsetsAgeMs != nil
	}

	if hasOffsets {
		add("recent records, commits and settings may be missing", fmt.Sprintf(
			"the source was not read, and the copied committed offsets are %v old", offsetsAge.Round(time.Second)))
	} else {
		add("consumer groups and queues may have old offsets or none", "no copier has reported that it has copied them")
		add("queues may lose dead records", "no copier has reported whether the source has any")
	}

	// The reports do not show which topics a consumer group reads.
	if !isAll {
		return risks
	}

	if !hasOffsets {
		add("source topics may not be mirrored", "the copier's list of skipped topics may be missing")
	}

	for _, g := range mirrors.GetGroups() {
		what := fmt.Sprintf("consumer group %s lacks its last offsets", usertext.Word(g.GetGroup()))
		switch {
		case g.GetError() != "":
			add(what, g.GetError())
		case g.GetState() == multiraftv1.MirrorGroupState_MIRROR_GROUP_STATE_WAITING:
			add(what, g.GetWaitingReason())
		case g.GetState() == multiraftv1.MirrorGroupState_MIRROR_GROUP_STATE_AT_SOURCE:
			add(what, "the group still has members at the source")
		}
	}

	for _, t := range mirrors.GetSkippedTopics() {
		if !excluded.Match(t.GetName()) {
			risks = append(risks, risksOfSkipped(t)...)
		}
	}
	return risks
}

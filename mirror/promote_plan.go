package mirror

import (
	"context"
	"fmt"
	"slices"

	"github.com/multiraftd/multiraftd/internal/safety"
	"github.com/multiraftd/multiraftd/mirror/clusters"
	"github.com/multiraftd/multiraftd/mirror/source"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// risksOfPlan repeats the copier's check of the selection, the protection and the schemas, and sets r.plan.
func (p *promoter) risksOfPlan(ctx context.Context, r *inspection) (risks safety.Risks) {
	cfg := clusters.PlanConfig{Omissions: p.cfg.Omissions, Everything: p.everythingIn(r)}
	for _, t := range r.following() {
		cfg.Topics = append(cfg.Topics, t.GetName())
	}

	var err error
	r.plan, err = p.PlanCopy(ctx, r.meta, r.mirrors, cfg)
	if err != nil {
		risks = append(risks, clusters.RiskOfError("the ACLs and schemas cannot be checked", "", err))
	}
	for _, obstacle := range r.plan.Obstacles {
		risks = append(risks, riskOfObstacle(obstacle))
	}

	if n := len(r.plan.MissingDenies); n > 0 {
		risks = append(risks, safety.Risk{
			Severity: safety.Adjustable,
			What:     "this cluster lacks DENY ACLs of the source",
			Why:      fmt.Sprintf("%d are not copied yet", n),
		})
	}
	if len(cfg.Topics) > 0 && !p.cfg.Omissions.NoSchemas {
		risks = append(risks, risksOfUnselectedSchemas(r.mirrors, r.selected())...)
	}
	return risks
}

// everythingIn returns the parts that neither the promotion nor the copiers have selected explicitly.
func (p *promoter) everythingIn(r *inspection) clusters.Everything {
	if len(r.following()) == 0 {
		return clusters.Everything{}
	}

	var topics, groups []clusters.Filter
	if len(p.cfg.Topics) == 0 {
		for _, f := range p.topicFiltersOf(r) {
			excluded := slices.Concat(f.Exclude, p.cfg.ExcludeTopics)
			topics = append(topics, clusters.Filter{Include: f.Include, Exclude: excluded})
		}
	}

	selector := p.newGroupSelector(r)
	for _, t := range r.following() {
		// Without a stored filter, a promotion needs a current report from the copier, which checks too.
		if f := selector.byTopic[t.GetTopicId()]; f != nil {
			groups = append(groups, *f)
		}
	}
	return clusters.EverythingIn(topics, groups)
}

func riskOfObstacle(err error) safety.Risk {
	return safety.Risk{Severity: safety.Blocker, What: "the copy is incomplete", Why: err.Error(), Err: err}
}

// risksOfUnselectedSchemas covers the topic of the schemas if a promotion leaves it following. The
// source's registry may still be in use, so the topic only has to be up to date.
func risksOfUnselectedSchemas(
	mirrors *multiraftv1.ListMirrorsResponse, selected []*multiraftv1.MirroredTopic,
) safety.Risks {
	isSchemas := func(t *multiraftv1.MirroredTopic) bool { return t.GetName() == source.SchemasTopic }
	following := clusters.Following(mirrors.GetTopics())
	i := slices.IndexFunc(following, isSchemas)
	if i < 0 || slices.ContainsFunc(selected, isSchemas) {
		return nil
	}

	t := following[i]
	if safety.HasCurrentReport(t) && t.GetReport().GetLag() == 0 && !t.GetReport().GetLagUnknown() &&
		safety.Assess(t, nil).Worst() < safety.Failure {
		return safety.Risks{{
			Severity: safety.Note,
			What:     "topic _schemas still follows the source",
			Why:      "the schema registry here is read-only until you promote that topic too",
		}}
	}

	return safety.Risks{{
		Severity: safety.Pending,
		What:     "records may lack their schemas",
		Why:      "no copier has reported that mirrored topic _schemas is up to date",
		Try:      safety.AwaitCopier.For("") + ", or pass --no-schemas",
	}}
}

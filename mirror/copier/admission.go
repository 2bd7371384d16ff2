package copier

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/multiraftd/multiraftd/mirror/clusters"
	"github.com/multiraftd/multiraftd/mirror/source"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// admission keeps records from arriving without their protection or their schemas.
type admission struct {
	*clusters.Pair
	cfg       Config
	admitted  map[string]bool // the topics of the last check, if it has passed
	checkedAt time.Time
}

// admit returns nil if the selected topics may be copied, after it has added their DENY ACLs. The
// caller must have read meta first, so that the ACLs are at least as recent as the topics.
func (a *admission) admit(ctx context.Context, meta *source.Metadata, mirrors *multiraftv1.ListMirrorsResponse) error {
	topics := a.cfg.Topics.TopicsToCopy(meta, mirrors, a.cfg.Existing)
	hasNewTopic := slices.ContainsFunc(topics, func(name string) bool { return !a.admitted[name] })
	if !hasNewTopic && time.Since(a.checkedAt) < SettingsInterval {
		return nil
	}

	a.admitted, a.checkedAt = map[string]bool{}, time.Now()
	plan, err := a.PlanCopy(ctx, meta, mirrors, clusters.PlanConfig{
		Omissions: a.cfg.Omissions, Topics: topics, Existing: a.cfg.Existing, Groups: a.cfg.Groups,
		Everything: clusters.EverythingIn([]clusters.Filter{a.cfg.Topics}, []clusters.Filter{a.cfg.Groups}),
	})
	if err := errors.Join(append(plan.Obstacles, err)...); err != nil {
		return err
	}

	if err := a.Protect(ctx, plan); err != nil {
		return err
	}
	if len(plan.MissingDenies) > 0 {
		a.cfg.Logger.Info("copied DENY ACLs", "acls", len(plan.MissingDenies))
	}

	for _, name := range topics {
		a.admitted[name] = true
	}
	return nil
}

package mirror

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/multiraftd/multiraftd/internal/async"
	"github.com/multiraftd/multiraftd/internal/safety"
	"github.com/multiraftd/multiraftd/mirror/clusters"
	"github.com/multiraftd/multiraftd/mirror/source"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// promotePollInterval is the shortest pause between two inspections.
const promotePollInterval = 250 * time.Millisecond

// promoter inspects both clusters until a promotion is safe.
type promoter struct {
	*inspector
	cfg      PromoteConfig
	deadline time.Time
	lag      int64 // as of the previous inspection
}

// assessment is an inspection of all topics of a promotion.
type assessment struct {
	*inspection
	allRisks safety.Risks // including those of source topics that are not mirrored
}

func newPromoter(c *clusters.Pair, cfg PromoteConfig, writtenFor time.Duration) *promoter {
	in := newInspector(c, cfg.Groups, cfg.Omissions, writtenFor)
	in.resetGroups = cfg.ResetGroups
	return &promoter{inspector: in, cfg: cfg, deadline: time.Now().Add(cfg.Quiet + cfg.Timeout)}
}

// withDeadline bounds requests, unless progress can extend the deadline.
func (p *promoter) withDeadline(ctx context.Context) (context.Context, context.CancelFunc) {
	if p.cfg.ExtendsTimeout {
		return context.WithCancel(ctx)
	}
	return context.WithDeadline(ctx, p.deadline)
}

func (p *promoter) assess(ctx context.Context) (*assessment, error) {
	meta, mirrors, err := p.DescribeBoth(ctx)
	if err != nil {
		return nil, err
	}

	selected, err := p.cfg.selectTopics(mirrors, meta.ClusterID)
	if err != nil {
		return nil, err
	}

	found := &assessment{inspection: p.inspect(ctx, meta, mirrors, selected)}
	found.allRisks = append(found.risks(), p.risksOfPlan(ctx, found.inspection)...)
	if len(p.cfg.Topics) == 0 {
		found.allRisks = append(found.allRisks, p.risksOfUnmirrored(found.inspection)...)
	}
	return found, nil
}

// observe inspects twice, a quiet period apart, to find the topics that are being written.
func (p *promoter) observe(ctx context.Context) (*assessment, error) {
	ctx, cancel := p.withDeadline(ctx)
	defer cancel()

	start := time.Now()
	if _, err := p.assess(ctx); err != nil {
		return nil, err
	}

	p.cfg.OnWait(fmt.Sprintf("watching the source for %v", p.cfg.Quiet))
	first := time.Since(start)
	if !async.Sleep(ctx, max(0, p.cfg.Quiet-first)) {
		return nil, ctx.Err()
	}
	return p.assess(ctx)
}

// awaitSafety returns an assessment without obstacles, taken after a quiet period.
func (p *promoter) awaitSafety(parent context.Context) (*assessment, error) {
	ctx, cancel := p.withDeadline(parent)
	defer cancel()

	var waitingFor safety.Risks
	for isFirst := true; ; isFirst = false {
		start, quietSince := time.Now(), p.writtenAt
		found, err := p.assess(ctx)
		if err != nil && isFirst {
			return nil, err
		}

		// An interrupted inspection lists only its own timeouts.
		if ctx.Err() == nil || isFirst {
			isQuiet := !isFirst && start.Sub(quietSince) >= p.cfg.Quiet
			waitingFor = p.settle(ctx, found, err, isQuiet, quietSince)
			if len(waitingFor) == 0 {
				return found, nil
			}
		}

		switch {
		case parent.Err() != nil:
			return nil, fmt.Errorf("no topic was promoted: %w", parent.Err())
		case waitingFor.Worst() >= safety.Blocker || !time.Now().Before(p.deadline):
			return nil, &UnsafeError{waitingFor}
		}

		p.cfg.OnWait(waitingFor[0].What + ": " + waitingFor[0].Why)
		async.Sleep(ctx, p.pauseAfter(time.Since(start), waitingFor))
	}
}

// settle copies what a promotion can copy itself, and returns the reasons to wait.
func (p *promoter) settle(
	ctx context.Context, found *assessment, assessErr error, isQuiet bool, quietSince time.Time,
) safety.Risks {
	if assessErr != nil {
		return safety.Risks{clusters.RiskOfError("the clusters cannot be inspected", "", assessErr)}
	}

	p.extendOnProgress(found)
	if obstacles := found.allRisks.Obstacles(); len(obstacles) > 0 {
		return obstacles
	}

	// The next inspection confirms the changes.
	failed := p.adjust(ctx, found.inspection)
	if adjusted := found.allRisks.Between(safety.Adjustable, safety.Adjustable); len(failed)+len(adjusted) > 0 {
		return slices.Concat(failed, adjusted)
	}
	if len(found.following()) == 0 {
		return nil
	}

	if isQuiet {
		p.readSourceBounds(ctx, found.inspection, source.HighWatermark) // the inspection has taken time
		if obstacles := found.risks().Obstacles(); len(obstacles) > 0 || p.writtenAt.Equal(quietSince) {
			return obstacles
		}
	}
	return safety.Risks{{
		Severity: safety.Pending,
		What:     "all records are copied",
		Why:      fmt.Sprintf("the source must stay unchanged for %v", p.cfg.Quiet),
		Try:      "raise --timeout",
	}}
}

// extendOnProgress does not count progress while the source is written, which could go on for ever.
func (p *promoter) extendOnProgress(found *assessment) {
	var lag int64
	for _, t := range found.following() {
		lag += t.lag()
	}

	isWritten := slices.ContainsFunc(found.topics, func(t *inspectedTopic) bool { return t.IsSourceWritten })
	if p.cfg.ExtendsTimeout && lag < p.lag && !isWritten {
		p.deadline = time.Now().Add(p.cfg.Quiet + p.cfg.Timeout)
	}
	p.lag = lag
}

// pauseAfter leaves both clusters idle half of the time. It lets the last inspection start right at
// the end of the quiet period, because the producers are waiting.
func (p *promoter) pauseAfter(inspectionTime time.Duration, waitingFor safety.Risks) time.Duration {
	pause := max(promotePollInterval, inspectionTime)
	if waitingFor.Worst() == safety.Adjustable {
		pause = promotePollInterval / 5
	}
	if left := time.Until(p.writtenAt.Add(p.cfg.Quiet)); left > 0 && left < pause+inspectionTime {
		pause = left
	}
	return min(pause, time.Until(p.deadline))
}

func (r *inspection) selected() (topics []*multiraftv1.MirroredTopic) {
	for _, t := range r.topics {
		topics = append(topics, t.MirroredTopic)
	}
	return topics
}

func (r *inspection) cuts() (cuts []*multiraftv1.MirrorCut) {
	for _, t := range r.following() {
		cut := &multiraftv1.MirrorCut{TopicId: t.GetTopicId()}
		for _, p := range t.partitions() {
			cut.Offsets = append(cut.Offsets, p.End)
		}
		cuts = append(cuts, cut)
	}
	return cuts
}

package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/internal/safety"
	"github.com/multiraftd/multiraftd/mirror/clusters"
	"github.com/multiraftd/multiraftd/mirror/internal/bounded"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// PromoteConfig configures Promote and ForcePromote.
type PromoteConfig struct {
	Topics        []string // empty selects all topics that are mirrored from the source
	ExcludeTopics clusters.Patterns
	// Groups narrows the consumer groups that the copier selects. Its Include replaces them.
	Groups clusters.Filter
	// ResetGroups names consumer groups whose own offsets are replaced by the source's.
	ResetGroups []string
	Omissions   clusters.Omissions
	// DryRun makes the call change nothing, and return the risks instead of an UnsafeError.
	DryRun bool

	Quiet time.Duration // how long the source's high watermarks must stay the same
	// Timeout limits all waits beyond Quiet. If ExtendsTimeout is set, it starts again whenever the
	// copy gets closer to an idle source.
	Timeout        time.Duration
	ExtendsTimeout bool
	OnWait         func(reason string) // called several times per second while Promote waits
}

// Promotion is the result of a promotion or of a dry run.
type Promotion struct {
	// Topics holds the selected topics. Their reports are from before the promotion.
	Topics []*multiraftv1.MirroredTopic
	// Obstacles holds what a dry run has found, or what a forced promotion has given up.
	Obstacles safety.Risks
	Notes     safety.Risks
}

func newPromotion(topics []*multiraftv1.MirroredTopic, risks safety.Risks) *Promotion {
	return &Promotion{topics, risks.Obstacles(), risks.Between(safety.Note, safety.Note)}
}

// Promote makes topics writable once the source has stopped growing and safety.Assess finds no
// obstacle. Otherwise it returns an *UnsafeError. It can be repeated.
func Promote(ctx context.Context, c *clusters.Pair, cfg PromoteConfig) (*Promotion, error) {
	if cfg.DryRun {
		p := newPromoter(c, cfg, math.MaxInt64)
		found, err := p.observe(ctx)
		if err != nil {
			return nil, err
		}
		return newPromotion(found.selected(), p.risksWithNotes(ctx, found)), nil
	}

	p := newPromoter(c, cfg, cfg.Quiet)
	found, err := p.awaitSafety(ctx)
	if err != nil {
		return nil, err
	}

	topics, err := promoteAt(ctx, c.Local, found.cuts(), false, found.selected())
	if err != nil {
		return nil, err
	}
	return newPromotion(topics, p.risksWithNotes(ctx, found)), nil
}

func (p *promoter) risksWithNotes(ctx context.Context, found *assessment) safety.Risks {
	return slices.Concat(found.allRisks, asNotes(p.reviewSubjects(ctx, found)))
}

// ForcePromoteWithSource is like Promote, but gives up the obstacles instead of waiting for them.
func ForcePromoteWithSource(ctx context.Context, c *clusters.Pair, cfg PromoteConfig) (*Promotion, error) {
	if cfg.DryRun {
		return Promote(ctx, c, cfg)
	}

	p := newPromoter(c, cfg, math.MaxInt64)
	found, err := p.observe(ctx)
	if err != nil {
		return nil, err
	}

	risks := slices.Concat(found.allRisks, p.adjust(ctx, found.inspection))
	return forcePromote(ctx, c.Local, found.selected(), risks)
}

// ForcePromote promotes whatever has arrived, without contacting the source. The obstacles come from
// the copier's last reports.
func ForcePromote(ctx context.Context, local *client.Client, cfg PromoteConfig) (*Promotion, error) {
	mirrors, err := clusters.ListMirrors(ctx, local)
	if err != nil {
		return nil, err
	}

	selected, err := cfg.selectTopics(mirrors, "")
	if err != nil {
		return nil, err
	}

	risks := reportedRisks(clusters.Following(selected), mirrors, len(cfg.Topics) == 0, cfg.ExcludeTopics)
	if len(clusters.Following(selected)) > 0 && !cfg.Omissions.NoSchemas {
		risks = append(risks, risksOfUnselectedSchemas(mirrors, selected)...)
	}
	if cfg.DryRun {
		return newPromotion(selected, risks), nil
	}
	return forcePromote(ctx, local, selected, risks)
}

func forcePromote(
	ctx context.Context, local *client.Client, selected []*multiraftv1.MirroredTopic, risks safety.Risks,
) (*Promotion, error) {
	cuts, err := readLocalEnds(ctx, local, clusters.Following(selected))
	if err != nil {
		return nil, err
	}

	topics, err := promoteAt(ctx, local, cuts, true, selected)
	if err != nil {
		return nil, err
	}
	return newPromotion(topics, risks), nil
}

func (cfg *PromoteConfig) selectTopics(
	mirrors *multiraftv1.ListMirrorsResponse, sourceClusterID string,
) ([]*multiraftv1.MirroredTopic, error) {
	selected, err := selectMirrors(mirrors, cfg.Topics, sourceClusterID)
	selected = slices.DeleteFunc(selected, func(t *multiraftv1.MirroredTopic) bool {
		return cfg.ExcludeTopics.Match(t.GetName())
	})

	if err == nil && len(selected) == 0 {
		err = errors.New("--exclude-topic leaves no topic to promote")
	}
	return selected, err
}

// selectMirrors returns the named topics. Without names, it returns all topics from the given
// source cluster, or from any source if the ID is empty.
func selectMirrors(
	mirrors *multiraftv1.ListMirrorsResponse, names []string, sourceClusterID string,
) (selected []*multiraftv1.MirroredTopic, err error) {
	missing := map[string]bool{}
	for _, name := range names {
		missing[name] = true
	}

	for _, t := range mirrors.GetTopics() {
		isFromSource := sourceClusterID == "" || t.GetSource().GetClusterId() == sourceClusterID
		if missing[t.GetName()] || len(names) == 0 && isFromSource {
			selected = append(selected, t)
			delete(missing, t.GetName())
		}
	}

	if len(missing) > 0 {
		return nil, fmt.Errorf("topic %q is not mirrored; mrctl mirror status lists the mirrored topics",
			slices.Sorted(maps.Keys(missing))[0])
	}
	if len(selected) == 0 {
		return nil, errors.New("no topic is mirrored from the source; start with mrctl mirror run")
	}
	return selected, nil
}

// readLocalEnds returns the current high watermarks of each topic.
func readLocalEnds(
	ctx context.Context, local *client.Client, topics []*multiraftv1.MirroredTopic,
) ([]*multiraftv1.MirrorCut, error) {
	cuts := make([]*multiraftv1.MirrorCut, len(topics))
	errs := bounded.ForEach(ctx, topics, func(ctx context.Context, i int, t *multiraftv1.MirroredTopic) error {
		desc, err := local.Describe(ctx, t.GetName(), true)
		if err != nil {
			return err
		}
		if desc.GetTopicId() != t.GetTopicId() {
			return fmt.Errorf("topic %s: %w", t.GetName(), clusters.ErrLocalTopicReplaced)
		}

		cuts[i] = &multiraftv1.MirrorCut{TopicId: t.GetTopicId()}
		for _, p := range desc.GetPartitions() {
			cuts[i].Offsets = append(cuts[i].Offsets, p.GetHighWatermark())
		}
		return nil
	})
	return cuts, cmp.Or(errs...)
}

// promoteAt records the cuts. It returns the stored cuts, which differ if another caller came
// first, and the reports from before the promotion.
func promoteAt(
	ctx context.Context, local *client.Client, cuts []*multiraftv1.MirrorCut, isForced bool,
	selected []*multiraftv1.MirroredTopic,
) ([]*multiraftv1.MirroredTopic, error) {
	ctx, cancel := context.WithTimeout(ctx, bounded.RequestTimeout)
	defer cancel()

	for _, t := range selected {
		if t.GetReturned() && isForced { // the applications move here again
			cuts = append(cuts, &multiraftv1.MirrorCut{TopicId: t.GetTopicId(), Offsets: t.GetCut()})
		}
	}

	if len(cuts) > 0 {
		err := local.Mirrors().Promote(ctx, &multiraftv1.PromoteMirrorsRequest{Cuts: cuts, Forced: isForced})
		if err != nil {
			return nil, err
		}
	}

	result, err := local.Mirrors().List(ctx)
	if err != nil {
		return nil, fmt.Errorf("the topics are promoted, but their cuts cannot be shown: %w", err)
	}

	before := map[uint64]*multiraftv1.MirroredTopic{}
	for _, t := range selected {
		before[t.GetTopicId()] = t
	}

	result.Topics = slices.DeleteFunc(result.Topics, func(t *multiraftv1.MirroredTopic) bool {
		return before[t.GetTopicId()] == nil
	})
	for _, t := range result.GetTopics() {
		t.Report = nil
		if b := before[t.GetTopicId()]; !b.GetPromoted() {
			t.Report = b.GetReport()
			t.ReportAgeMs = b.GetReportAgeMs()
		}
	}
	return result.GetTopics(), nil
}

package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/multiraftd/multiraftd/client"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

const promotePollInterval = 250 * time.Millisecond

// PromoteConfig configures Promote.
type PromoteConfig struct {
	Topics []string      // empty selects all topics that are mirrored from the source
	Quiet  time.Duration // how long the source's high watermarks must stay the same
	// StallTimeout limits how long Promote waits after the quiet period while nothing changes.
	StallTimeout time.Duration
	OnWait       func(reason string) // called several times per second while Promote waits
	OnWarning    func(message string)
}

// Promote makes topics writable once the source has stopped growing and all its records are here.
// It returns the cluster's mirrors, reduced to the selected topics. It can be repeated.
func Promote(ctx context.Context, c *Clusters, cfg PromoteConfig) (*multiraftv1.ListMirrorsResponse, error) {
	meta, mirrors, err := c.describeBoth(ctx)
	if err != nil {
		return nil, err
	}
	if _, err := selectMirrors(mirrors, cfg.Topics, meta.clusterID); err != nil {
		return nil, err
	}

	p := &promotion{Clusters: c, cfg: cfg, progressAt: time.Now()}
	for {
		cuts, err := p.findCuts(ctx)
		if err == nil {
			result, err := promoteAt(ctx, c.local, cuts, false, p.selected)
			if err == nil {
				p.warnAboutShareGroups(ctx)
			}
			return result, err
		}

		if d := diagnose(err); d.needsOperator {
			return nil, fmt.Errorf("no topic was promoted: %w; %s", err, d.advice)
		}
		if time.Since(p.progressAt) > cfg.Quiet+cfg.StallTimeout {
			// The cause is not wrapped, because no outcome is unknown.
			return nil, fmt.Errorf("no topic was promoted: %v; see mrctl mirror status", err)
		}

		cfg.OnWait(err.Error())
		if !sleep(ctx, promotePollInterval) {
			return nil, fmt.Errorf("no topic was promoted: %w", ctx.Err())
		}
	}
}

// ForcePromote is like Promote, but promotes whatever has arrived, without contacting the source.
func ForcePromote(
	ctx context.Context, local *client.Client, topics []string,
) (*multiraftv1.ListMirrorsResponse, error) {
	listCtx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()

	mirrors, err := local.Mirrors().List(listCtx)
	if err != nil {
		return nil, err
	}

	selected, err := selectMirrors(mirrors, topics, "")
	if err != nil {
		return nil, err
	}

	cuts, err := readLocalEnds(ctx, local, following(selected))
	if err != nil {
		return nil, err
	}
	return promoteAt(ctx, local, cuts, true, selected)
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

func following(topics []*multiraftv1.MirroredTopic) []*multiraftv1.MirroredTopic {
	return slices.DeleteFunc(slices.Clone(topics), (*multiraftv1.MirroredTopic).GetPromoted)
}

// readLocalEnds returns the current high watermarks of each topic.
func readLocalEnds(
	ctx context.Context, local *client.Client, topics []*multiraftv1.MirroredTopic,
) ([]*multiraftv1.MirrorCut, error) {
	cuts := make([]*multiraftv1.MirrorCut, len(topics))
	errs := forEach(ctx, topics, func(ctx context.Context, i int, t *multiraftv1.MirroredTopic) error {
		desc, err := local.Describe(ctx, t.GetName(), true)
		if err != nil {
			return err
		}
		if desc.GetTopicId() != t.GetTopicId() {
			return fmt.Errorf("topic %s: %w", t.GetName(), errLocalTopicReplaced)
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
) (*multiraftv1.ListMirrorsResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()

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
	return result, nil
}

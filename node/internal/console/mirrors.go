package console

import (
	"cmp"
	"context"
	"math"
	"net/http"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// mirrorsPage is the template data of the page of mirrors. The page lists either the topics or the
// consumer groups.
type mirrorsPage struct {
	Status      cachedResult[*multiraftv1.ListMirrorsResponse]
	ShowsGroups bool
	Topics      pagedList[mirroredTopicRow]
	Groups      pagedList[mirroredGroupRow]
}

type mirroredTopicRow struct{ *multiraftv1.MirroredTopic }

// CopiedShare returns the share of the source's offsets that has been copied. It rounds down to a
// whole percent, so that a topic with lag never appears complete.
func (t mirroredTopicRow) CopiedShare() float64 {
	lag := t.GetReport().GetLag()
	if lag <= 0 {
		return 1
	}

	total := max(t.GetReport().GetSourceOffsets(), lag)
	return math.Floor(100*float64(total-lag)/float64(total)) / 100
}

type mirroredGroupRow struct{ *multiraftv1.MirrorGroupReport }

var mirroredGroupStates = map[multiraftv1.MirrorGroupState]string{
	multiraftv1.MirrorGroupState_MIRROR_GROUP_STATE_AT_SOURCE:     "active at the source",
	multiraftv1.MirrorGroupState_MIRROR_GROUP_STATE_WAITING:       "waiting for its last offsets",
	multiraftv1.MirrorGroupState_MIRROR_GROUP_STATE_READY:         "ready to move",
	multiraftv1.MirrorGroupState_MIRROR_GROUP_STATE_MOVED:         "moved",
	multiraftv1.MirrorGroupState_MIRROR_GROUP_STATE_ON_BOTH_SIDES: "in use in both clusters",
}

// StateText describes the consumer group's progress in the migration.
func (g mirroredGroupRow) StateText() string {
	return cmp.Or(mirroredGroupStates[g.GetState()], "unknown")
}

func (c *Console) fetchMirrors(ctx context.Context) (*multiraftv1.ListMirrorsResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, leaderQueryTimeout)
	defer cancel()

	return c.cfg.Services.ListMirrors(ctx, &multiraftv1.ListMirrorsRequest{})
}

func (c *Console) serveMirrors(_ http.ResponseWriter, r *http.Request, _ *visitor) (*pageToRender, error) {
	awaitRefreshes(r.Context(), c.mirrorCache.refreshIfStale(c))
	p := mirrorsPage{Status: c.mirrorCache.lastResult(), ShowsGroups: r.FormValue("list") == "groups"}

	var topics []mirroredTopicRow
	for _, t := range p.Status.Value.GetTopics() {
		topics = append(topics, mirroredTopicRow{t})
	}

	var groups []mirroredGroupRow
	for _, g := range p.Status.Value.GetGroups() {
		groups = append(groups, mirroredGroupRow{g})
	}

	p.Topics = searchAndPaginate(topics, r, mirroredTopicRow.GetName)
	p.Groups = searchAndPaginate(groups, r, mirroredGroupRow.GetGroup)
	return &pageToRender{templateName: "mirrors", title: "Mirrors", autoRefresh: true, templateData: p}, nil
}

package console

import (
	"cmp"
	"net/http"
	"slices"
	"strings"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// laggingConsumerGroup is a consumer group with its lag in the topics that the visitor may see.
type laggingConsumerGroup struct {
	*multiraftv1.ConsumerGroupSummary
	MostLaggingTopic *multiraftv1.TopicLag
	RecordLag        int64
	TimeLagMs        int64
	HasHiddenLag     bool
}

// StateName returns the display name of the consumer group's state.
func (g laggingConsumerGroup) StateName() string { return consumerGroupStateNames[g.GetState()] }

func summarizeLag(g *multiraftv1.ConsumerGroupSummary, v *visitor) laggingConsumerGroup {
	sum := laggingConsumerGroup{ConsumerGroupSummary: g}
	var hiddenRecords int64
	for _, t := range g.GetBehind() {
		records := max(t.GetLag(), t.GetLagSum()) // an older coordinator has only the maximum
		if !v.canSeeTopic(t.GetTopic()) {
			sum.HasHiddenLag = true
			hiddenRecords += records
			continue
		}

		sum.MostLaggingTopic = cmp.Or(sum.MostLaggingTopic, t)
		sum.RecordLag += records
		sum.TimeLagMs = max(sum.TimeLagMs, t.GetLagMs())
	}

	// Behind omits a topic that has lag in records but none in time, such as a paused one.
	sum.RecordLag = max(sum.RecordLag, g.GetLagSum()-hiddenRecords)
	return sum
}

// visibleTo returns the consumer groups that the visitor may see, running ones first.
func (s *consumerLags) visibleTo(v *visitor) (all []laggingConsumerGroup) {
	if s == nil {
		return nil
	}

	for _, g := range s.Groups {
		if v.canSeeConsumerGroup(g.GetGroup()) {
			all = append(all, summarizeLag(g, v))
		}
	}
	return all
}

// consumerGroupSortOrders maps each value of the URL parameter "sort" to its order.
var consumerGroupSortOrders = map[string]func(a, b laggingConsumerGroup) int{
	"name":    func(a, b laggingConsumerGroup) int { return strings.Compare(a.GetGroup(), b.GetGroup()) },
	"members": func(a, b laggingConsumerGroup) int { return cmp.Compare(b.GetMembers(), a.GetMembers()) },
	"lag":     func(a, b laggingConsumerGroup) int { return cmp.Compare(b.RecordLag, a.RecordLag) },
	"time":    func(a, b laggingConsumerGroup) int { return cmp.Compare(b.TimeLagMs, a.TimeLagMs) },
}

// mostLaggingConsumerGroups returns the lagging consumer groups with the highest total lag, and the
// number of consumer groups that are not lagging.
func (s *consumerLags) mostLaggingConsumerGroups(v *visitor) (lagging []laggingConsumerGroup, caughtUp int) {
	all := s.visibleTo(v)
	lagging = slices.DeleteFunc(all, func(g laggingConsumerGroup) bool { return g.TimeLagMs < caughtUpLagMsMax })
	slices.SortStableFunc(lagging, consumerGroupSortOrders["lag"])
	return lagging[:min(len(lagging), laggingConsumerGroupsShownMax)], len(all) - len(lagging)
}

func (c *Console) serveConsumerGroups(_ http.ResponseWriter, r *http.Request, v *visitor) (*pageToRender, error) {
	awaitRefreshes(r.Context(), c.consumerLagCache.refreshIfStale(c))
	last := c.consumerLagCache.lastResult()
	rows := last.Value.visibleTo(v)
	if order := consumerGroupSortOrders[r.FormValue("sort")]; order != nil {
		slices.SortStableFunc(rows, order)
	}

	return &pageToRender{templateName: "groups", title: "Consumer groups", autoRefresh: true, templateData: struct {
		Groups cachedResult[*consumerLags]
		List   pagedList[laggingConsumerGroup]
	}{last, searchAndPaginate(rows, r, laggingConsumerGroup.GetGroup)}}, nil
}

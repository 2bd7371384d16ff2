package console

import (
	"cmp"
	"html/template"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

const (
	rowsMax          = 25 // table rows per page
	laggingGroupsMax = 5  // lagging consumer groups shown on the home page or a topic page
	eventsShown      = 8
	normalLagMs      = 10_000 // lag below this is normal for a consumer that commits periodically
)

// homePage is the template data of the overview page.
type homePage struct {
	All     bool // the visitor may see all topics and consumer groups
	Health  cachedResult[*multiraftv1.ClusterHealthResponse]
	Figures cachedResult[*clusterStats]
	Groups  cachedResult[*consumerLags]
	Behind  []laggingGroup
	Quiet   int // number of consumer groups that are not lagging
	Topics  pagedList[topicStats]
	Events  []clusterEvent
	Chart   chart
	Create  topicForm
}

// laggingGroup is a consumer group with the topic in which its lag is highest.
type laggingGroup struct {
	*multiraftv1.ConsumerGroupSummary
	Worst *multiraftv1.TopicLag
}

func (c *Console) serveHome(_ http.ResponseWriter, r *http.Request, v *visitor) (*pageView, error) {
	awaitRefreshes(r.Context(), c.health.refresh(c), c.stats.refresh(c), c.consumerLags.refresh(c))
	h := homePage{All: v.canSeeAll, Health: c.health.lastResult(), Figures: c.stats.lastResult(), Groups: c.consumerLags.lastResult(), Create: c.defaultTopicForm()}
	if v.canSeeAll {
		var rates []float64
		h.Events, rates = c.history.snapshot()
		h.Events, h.Chart = h.Events[:min(len(h.Events), eventsShown)], newChart(rates)
	}
	h.Behind, h.Quiet = h.Groups.Value.mostLagging(v)
	h.Topics = c.listTopics(r, v, h.Figures.Value, h.Groups.Value)
	return &pageView{templateName: "home", title: "Overview", autoRefresh: true, data: h}, nil
}

// mostLagging returns the visible consumer groups with the highest lag, and the number of visible
// groups that are not lagging.
func (s *consumerLags) mostLagging(v *visitor) (all []laggingGroup, quiet int) {
	if s == nil {
		return nil, 0
	}
	for _, g := range s.Groups {
		switch {
		case !v.canSeeConsumerGroup(g.GetGroup()):
		case g.GetLagMs() < normalLagMs:
			quiet++
		case len(all) < laggingGroupsMax:
			all = append(all, laggingGroup{g, mostLaggingTopic(g, v)})
		}
	}
	return all, quiet
}

// mostLaggingTopic returns the visible topic in which a group's lag is highest, or nil.
func mostLaggingTopic(g *multiraftv1.ConsumerGroupSummary, v *visitor) *multiraftv1.TopicLag {
	for _, t := range g.GetBehind() {
		if v.canSeeTopic(t.GetTopic()) {
			return t
		}
	}
	return nil
}

// pagedList is one page of a table.
type pagedList[T any] struct {
	Rows        []T
	Query, Sort string
	Page, Pages int
	Found, All  int
	params      url.Values // query parameters of the request
}

// Link returns the URL query for another page of the same list.
func (l pagedList[T]) Link(page int) template.URL { return l.queryWith("page", strconv.Itoa(page)) }

// By returns the URL query for the same list in another sort order.
func (l pagedList[T]) By(order string) template.URL { return l.queryWith("sort", order) }

func (l pagedList[T]) queryWith(name, value string) template.URL {
	v := maps.Clone(l.params)
	v.Del("page")
	if v.Set(name, value); value == "" {
		v.Del(name)
	}
	return template.URL(v.Encode())
}

// Prev returns the previous page number.
func (l pagedList[T]) Prev() int { return l.Page - 1 }

// Next returns the next page number.
func (l pagedList[T]) Next() int { return l.Page + 1 }

// From returns the number of the first row on the page.
func (l pagedList[T]) From() int { return min((l.Page-1)*rowsMax+1, l.Found) }

// To returns the number of the last row on the page.
func (l pagedList[T]) To() int { return min(l.Page*rowsMax, l.Found) }

// paginate returns the requested page of rows. all is the number of rows before filtering.
func paginate[T any](rows []T, r *http.Request, all int) pagedList[T] {
	l := pagedList[T]{Query: r.FormValue("q"), Sort: r.FormValue("sort"), Found: len(rows), All: all, params: r.URL.Query(), Pages: max(1, (len(rows)+rowsMax-1)/rowsMax)}
	page, _ := strconv.Atoi(r.FormValue("page")) // an invalid number selects the first page
	l.Page = min(max(page, 1), l.Pages)
	l.Rows = rows[min((l.Page-1)*rowsMax, len(rows)):min(l.Page*rowsMax, len(rows))]
	return l
}

// listTopics filters, sorts and paginates the topics. It looks up consumer lag only for the rows
// shown, unless the list is sorted by lag.
func (c *Console) listTopics(r *http.Request, v *visitor, f *clusterStats, s *consumerLags) pagedList[topicStats] {
	if f == nil {
		return paginate[topicStats](nil, r, 0)
	}
	query, all := strings.ToLower(r.FormValue("q")), 0
	found := make([]topicStats, 0, len(f.Topics))
	for _, t := range f.Topics {
		if !v.canSeeTopic(t.Name) {
			continue
		}
		if all++; strings.Contains(strings.ToLower(t.Name), query) {
			found = append(found, t)
		}
	}
	if r.FormValue("sort") == "lag" {
		for i := range found {
			found[i].Lag = s.mostLaggingInTopic(v, found[i].Name)
		}
	}
	if order := topicSortOrders[r.FormValue("sort")]; order != nil {
		slices.SortStableFunc(found, order)
	}
	l := paginate(found, r, all)
	for i := range l.Rows {
		l.Rows[i].Lag = s.mostLaggingInTopic(v, l.Rows[i].Name)
	}
	return l
}

// topicSortOrders maps the sort parameter to a comparison. The default order is by name.
var topicSortOrders = map[string]func(a, b topicStats) int{
	"rate":  func(a, b topicStats) int { return cmp.Compare(b.Rate, a.Rate) },
	"size":  func(a, b topicStats) int { return cmp.Compare(b.Bytes, a.Bytes) },
	"count": func(a, b topicStats) int { return cmp.Compare(b.Records, a.Records) },
	"lag":   func(a, b topicStats) int { return cmp.Compare(b.lagMs(), a.lagMs()) },
}

func (t topicStats) lagMs() int64 {
	if t.Lag == nil {
		return 0
	}
	return t.Lag.GetLagMs()
}

// serveConsumerGroups serves the list of consumer groups, highest lag first.
func (c *Console) serveConsumerGroups(_ http.ResponseWriter, r *http.Request, v *visitor) (*pageView, error) {
	awaitRefreshes(r.Context(), c.consumerLags.refresh(c))
	last := c.consumerLags.lastResult()
	query, all := strings.ToLower(r.FormValue("q")), 0
	var found []laggingGroup
	if last.Value != nil {
		for _, g := range last.Value.Groups {
			if !v.canSeeConsumerGroup(g.GetGroup()) {
				continue
			}
			if all++; strings.Contains(strings.ToLower(g.GetGroup()), query) {
				found = append(found, laggingGroup{g, nil})
			}
		}
	}
	l := paginate(found, r, all)
	for i := range l.Rows {
		l.Rows[i].Worst = mostLaggingTopic(l.Rows[i].ConsumerGroupSummary, v)
	}
	return &pageView{templateName: "groups", title: "Consumer groups", autoRefresh: true, data: struct {
		Groups cachedResult[*consumerLags]
		List   pagedList[laggingGroup]
	}{last, l}}, nil
}

// Does returns the display name of the consumer group's state.
func (b laggingGroup) Does() string { return consumerGroupStateNames[b.GetState()] }

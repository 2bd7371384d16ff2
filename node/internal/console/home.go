package console

import (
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
	rowsPerPageMax                = 25
	laggingConsumerGroupsShownMax = 5 // lagging consumer groups shown on the home page or a topic page
	eventsShownMax                = 8
	// caughtUpLagMsMax is the consumer lag, in milliseconds, below which a consumer group counts as
	// caught up. Some lag is normal, because consumers commit only periodically.
	caughtUpLagMsMax = 10_000
)

// homePage is the template data of the overview page.
type homePage struct {
	CanSeeAll          bool // the visitor may see all topics and consumer groups
	Health             cachedResult[*multiraftv1.ClusterHealthResponse]
	Stats              cachedResult[*clusterStats]
	Groups             cachedResult[*consumerLags]
	LaggingGroups      []laggingConsumerGroup
	CaughtUpGroupCount int // consumer groups that are not lagging
	Topics             topicList
	Events             []clusterEvent
	Throughput         chart
	Addresses          clientAddresses
	CreateTopicForm    *formPage
}

func (c *Console) serveHome(_ http.ResponseWriter, r *http.Request, v *visitor) (*pageToRender, error) {
	awaitRefreshes(r.Context(), c.healthCache.refreshIfStale(c), c.statsCache.refreshIfStale(c),
		c.consumerLagCache.refreshIfStale(c),
		c.trafficCache.refreshIfStale(c))
	h := homePage{
		CanSeeAll:       v.canListAllResources,
		Health:          c.healthCache.lastResult(),
		Stats:           c.statsCache.lastResult(),
		Groups:          c.consumerLagCache.lastResult(),
		CreateTopicForm: c.newCreateTopicForm(),
		Addresses:       c.clientAddresses(r),
	}

	if v.canListAllResources {
		h.Events = c.history.recentEvents()
		h.Events = h.Events[:min(len(h.Events), eventsShownMax)]
		h.Throughput = c.charts.clusterChart()
	}

	h.LaggingGroups, h.CaughtUpGroupCount = h.Groups.Value.mostLaggingConsumerGroups(v)
	h.Topics = c.listTopics(r, v, h.Stats.Value, h.Groups.Value)
	return &pageToRender{templateName: "home", title: "Overview", autoRefresh: true, templateData: h}, nil
}

// serveTopics serves the overview's list of topics as a page of its own.
func (c *Console) serveTopics(_ http.ResponseWriter, r *http.Request, v *visitor) (*pageToRender, error) {
	awaitRefreshes(r.Context(), c.statsCache.refreshIfStale(c), c.consumerLagCache.refreshIfStale(c),
		c.trafficCache.refreshIfStale(c))
	h := homePage{
		CanSeeAll:       v.canListAllResources,
		Stats:           c.statsCache.lastResult(),
		CreateTopicForm: c.newCreateTopicForm(),
	}

	h.Topics = c.listTopics(r, v, h.Stats.Value, c.consumerLagCache.lastResult().Value)
	return &pageToRender{templateName: "topics", title: "Topics", autoRefresh: true, templateData: h}, nil
}

// pagedList is one page of a table.
type pagedList[T any] struct {
	Rows                    []T
	Query, Sort             string
	Page, PageCount         int
	MatchingRows, TotalRows int
	params                  url.Values // query parameters of the request
}

// PageQuery returns the URL query for another page of the same list.
func (l pagedList[T]) PageQuery(page int) template.URL {
	return l.queryWith("page", strconv.Itoa(page))
}

// SortQuery returns the URL query for the same list in another sort order.
func (l pagedList[T]) SortQuery(order string) template.URL { return l.queryWith("sort", order) }

func (l pagedList[T]) queryWith(name, value string) template.URL {
	v := maps.Clone(l.params)
	v.Del("page")
	v.Del("done")
	v.Del("added")
	v.Del("repeated")
	v.Set(name, value)
	if value == "" {
		v.Del(name)
	}
	return template.URL(v.Encode())
}

// PrevPage returns the previous page number.
func (l pagedList[T]) PrevPage() int { return l.Page - 1 }

// NextPage returns the next page number.
func (l pagedList[T]) NextPage() int { return l.Page + 1 }

// FirstRow returns the number of the first row on the page.
func (l pagedList[T]) FirstRow() int { return min((l.Page-1)*rowsPerPageMax+1, l.MatchingRows) }

// LastRow returns the number of the last row on the page.
func (l pagedList[T]) LastRow() int { return min(l.Page*rowsPerPageMax, l.MatchingRows) }

// paginate returns the page of rows that the request selects. totalRows is the number of rows
// before filtering.
func paginate[T any](rows []T, r *http.Request, totalRows int) pagedList[T] {
	l := newPagedList[T](r, len(rows), totalRows)
	l.Rows = rows[min((l.Page-1)*rowsPerPageMax, len(rows)):min(l.Page*rowsPerPageMax, len(rows))]
	return l
}

// newPagedList is like paginate, but the caller must fill in the rows.
func newPagedList[T any](r *http.Request, matchingRows, totalRows int) pagedList[T] {
	l := pagedList[T]{
		Query:        r.FormValue("q"),
		Sort:         r.FormValue("sort"),
		MatchingRows: matchingRows,
		TotalRows:    totalRows,
		params:       r.URL.Query(),
		PageCount:    max(1, (matchingRows+rowsPerPageMax-1)/rowsPerPageMax),
	}

	page, _ := strconv.Atoi(r.FormValue("page")) // an invalid number selects the first page
	l.Page = min(max(page, 1), l.PageCount)
	return l
}

// searchAndPaginate returns the requested page of the rows whose text contains the search text,
// ignoring case. It reuses the memory of rows.
func searchAndPaginate[T any](rows []T, r *http.Request, textOf func(T) string) pagedList[T] {
	query := strings.ToLower(r.FormValue("q"))
	totalRows := len(rows)
	if query != "" {
		rows = slices.DeleteFunc(rows, func(row T) bool {
			return !strings.Contains(strings.ToLower(textOf(row)), query)
		})
	}
	return paginate(rows, r, totalRows)
}

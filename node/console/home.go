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
	rowsMax     = 25 // on a page
	furthestMax = 5  // groups on the first page
	eventsShown = 8
	usualMs     = 10_000 // so far behind is who reads all the time, and commits now and then
)

// home is the first page.
type home struct {
	All     bool // the reader may see what names all topics and groups
	Health  answer[*multiraftv1.ClusterHealthResponse]
	Figures answer[*figures]
	Groups  answer[*standings]
	Behind  []behind
	Quiet   int // groups that lack nothing
	Topics  list[topic]
	Events  []event
	Chart   chart
	Create  newTopic
}

// behind is a group on the first page, with the topic in which it is furthest behind.
type behind struct {
	*multiraftv1.ConsumerGroupSummary
	Worst *multiraftv1.TopicLag
}

func (c *Console) home(_ http.ResponseWriter, r *http.Request, v *visitor) (*show, error) {
	await(r.Context(), c.health.renew(c), c.figures.renew(c), c.groups.renew(c))
	h := home{All: v.all, Health: c.health.last(), Figures: c.figures.last(), Groups: c.groups.last(), Create: c.newTopic()}
	if v.all {
		var paces []float64
		h.Events, paces = c.lately.told()
		h.Events, h.Chart = h.Events[:min(len(h.Events), eventsShown)], draw(paces)
	}
	h.Behind, h.Quiet = h.Groups.Value.furthest(v)
	h.Topics = c.topics(r, v, h.Figures.Value, h.Groups.Value)
	return &show{page: "home", title: "Overview", live: true, with: h}, nil
}

// furthest are the groups that a reader may see and that are behind for longest, and how many lack nothing.
func (s *standings) furthest(v *visitor) (all []behind, quiet int) {
	if s == nil {
		return nil, 0
	}
	for _, g := range s.Groups {
		switch {
		case !v.seesGroup(g.GetGroup()):
		case g.GetLagMs() < usualMs:
			quiet++
		case len(all) < furthestMax:
			all = append(all, behind{g, worstOf(g, v)})
		}
	}
	return all, quiet
}

// worstOf is the topic in which a group is furthest behind, of those that a reader may see; nil = there is none.
func worstOf(g *multiraftv1.ConsumerGroupSummary, v *visitor) *multiraftv1.TopicLag {
	for _, t := range g.GetBehind() {
		if v.seesTopic(t.GetTopic()) {
			return t
		}
	}
	return nil
}

// list is one page of many rows.
type list[T any] struct {
	Rows        []T
	Query, Sort string
	Page, Pages int
	Found, All  int
	where       url.Values // what the request asks for
}

// Link asks for the same with another page.
func (l list[T]) Link(page int) template.URL { return l.with("page", strconv.Itoa(page)) }

// By asks for the same in another order.
func (l list[T]) By(order string) template.URL { return l.with("sort", order) }

func (l list[T]) with(name, value string) template.URL {
	v := maps.Clone(l.where)
	v.Del("page")
	if v.Set(name, value); value == "" {
		v.Del(name)
	}
	return template.URL(v.Encode())
}

// Prev is the page before.
func (l list[T]) Prev() int { return l.Page - 1 }

// Next is the page after.
func (l list[T]) Next() int { return l.Page + 1 }

// From and To are the numbers of the first and the last row.
func (l list[T]) From() int { return min((l.Page-1)*rowsMax+1, l.Found) }

// To is the number of the last row.
func (l list[T]) To() int { return min(l.Page*rowsMax, l.Found) }

// cut leaves the rows of one page.
func cut[T any](rows []T, r *http.Request, all int) list[T] {
	l := list[T]{Query: r.FormValue("q"), Sort: r.FormValue("sort"), Found: len(rows), All: all, where: r.URL.Query(), Pages: max(1, (len(rows)+rowsMax-1)/rowsMax)}
	page, _ := strconv.Atoi(r.FormValue("page")) // what is no number is the first
	l.Page = min(max(page, 1), l.Pages)
	l.Rows = rows[min((l.Page-1)*rowsMax, len(rows)):min(l.Page*rowsMax, len(rows))]
	return l
}

// topics are the rows of topics that somebody asks for. Only of them more is computed than what orders them.
func (c *Console) topics(r *http.Request, v *visitor, f *figures, s *standings) list[topic] {
	if f == nil {
		return cut[topic](nil, r, 0)
	}
	query, all := strings.ToLower(r.FormValue("q")), 0
	found := make([]topic, 0, len(f.Topics))
	for _, t := range f.Topics {
		if !v.seesTopic(t.Name) {
			continue
		}
		if all++; strings.Contains(strings.ToLower(t.Name), query) {
			found = append(found, t)
		}
	}
	if r.FormValue("sort") == "lag" {
		for i := range found {
			found[i].Lag = s.inTopic(v, found[i].Name)
		}
	}
	if order := orders[r.FormValue("sort")]; order != nil {
		slices.SortStableFunc(found, order)
	}
	l := cut(found, r, all)
	for i := range l.Rows {
		l.Rows[i].Lag = s.inTopic(v, l.Rows[i].Name)
	}
	return l
}

// orders are how topics may be ordered; without one they are by name.
var orders = map[string]func(a, b topic) int{
	"rate":  func(a, b topic) int { return cmp.Compare(b.Rate, a.Rate) },
	"size":  func(a, b topic) int { return cmp.Compare(b.Bytes, a.Bytes) },
	"count": func(a, b topic) int { return cmp.Compare(b.Records, a.Records) },
	"lag":   func(a, b topic) int { return cmp.Compare(b.lagMs(), a.lagMs()) },
}

func (t topic) lagMs() int64 {
	if t.Lag == nil {
		return 0
	}
	return t.Lag.GetLagMs()
}

// allGroups lists the groups of consumers, the one furthest behind first.
func (c *Console) allGroups(_ http.ResponseWriter, r *http.Request, v *visitor) (*show, error) {
	await(r.Context(), c.groups.renew(c))
	last := c.groups.last()
	query, all := strings.ToLower(r.FormValue("q")), 0
	var found []behind
	if last.Value != nil {
		for _, g := range last.Value.Groups {
			if !v.seesGroup(g.GetGroup()) {
				continue
			}
			if all++; strings.Contains(strings.ToLower(g.GetGroup()), query) {
				found = append(found, behind{g, nil})
			}
		}
	}
	l := cut(found, r, all)
	for i := range l.Rows {
		l.Rows[i].Worst = worstOf(l.Rows[i].ConsumerGroupSummary, v)
	}
	return &show{page: "groups", title: "Consumer groups", live: true, with: struct {
		Groups answer[*standings]
		List   list[behind]
	}{last, l}}, nil
}

// Does says what the members are about.
func (b behind) Does() string { return groupStates[b.GetState()] }

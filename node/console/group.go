package console

import (
	"net/http"
	"net/url"
	"slices"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// groupPage is the template data of a consumer group's page.
type groupPage struct {
	*multiraftv1.DescribeConsumerGroupResponse
	Does      string
	Topics    []string // topics that the group consumes or has committed offsets for
	Positions pagedList[position]
	Inside    bool
	Done      bool // the offsets have just been reset
}

type position struct{ *multiraftv1.ConsumerPosition }

// Cause describes why the group lags in this partition, or returns "" if there is no known cause.
func (p position) Cause() string {
	if p.GetLag() == 0 || p.GetCause() == multiraftv1.LagCause_LAG_CAUSE_UNSPECIFIED {
		return ""
	}
	return lagCauses[p.GetCause()]
}

func (c *Console) group(_ http.ResponseWriter, r *http.Request, v *visitor) (*view, error) {
	resp, err := c.consumers.DescribeConsumerGroup(v.ctx, &multiraftv1.DescribeConsumerGroupRequest{Group: r.FormValue("name")})
	if err != nil {
		return nil, err
	}
	g := groupPage{DescribeConsumerGroupResponse: resp, Does: groupStates[resp.GetState()], Inside: v.canUseData, Done: r.FormValue("done") != ""}
	var all []position
	for _, p := range resp.GetPositions() {
		all = append(all, position{p})
		if !slices.Contains(g.Topics, p.GetTopic()) {
			g.Topics = append(g.Topics, p.GetTopic())
		}
	}
	slices.SortStableFunc(all, func(a, b position) int { return int(b.GetLagMs() - a.GetLagMs()) })
	g.Positions = paginate(all, r, len(all))
	return &view{page: "group", title: resp.GetGroup(), autoRefresh: !g.Done, data: g}, nil
}

// groupLink returns the URL of a consumer group's page, with each parameter in more set to 1.
func groupLink(name string, more ...string) string {
	v := url.Values{"name": {name}}
	for _, m := range more {
		v.Set(m, "1")
	}
	return "/group?" + v.Encode()
}

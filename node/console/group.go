package console

import (
	"net/http"
	"slices"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// consumerGroupPage is the template data of a consumer group's page.
type consumerGroupPage struct {
	*multiraftv1.DescribeConsumerGroupResponse
	StateName        string
	Topics           []string // topics that the consumer group reads or has committed offsets for
	Positions        pagedList[consumerPosition]
	TotalLag         int64 // sum of the lag of all partitions
	CanModify        bool
	OffsetsWereReset bool // true right after an offset reset
}

type consumerPosition struct{ *multiraftv1.ConsumerPosition }

// Cause describes why the consumer group lags in this partition, or returns "" if there is no known
// cause.
func (p consumerPosition) Cause() string {
	if p.GetLag() == 0 || p.GetCause() == multiraftv1.LagCause_LAG_CAUSE_UNSPECIFIED {
		return ""
	}
	return lagCauseTexts[p.GetCause()]
}

func (c *Console) serveConsumerGroup(_ http.ResponseWriter, r *http.Request, v *visitor) (*pageToRender, error) {
	resp, err := c.consumerClient.DescribeConsumerGroup(v.ctx,
		&multiraftv1.DescribeConsumerGroupRequest{Group: r.FormValue("name")})
	if err != nil {
		return nil, err
	}

	g := consumerGroupPage{
		DescribeConsumerGroupResponse: resp,
		StateName:                     consumerGroupStateNames[resp.GetState()],
		CanModify:                     v.hasDataAndAdminAccess,
		OffsetsWereReset:              r.FormValue("done") != "",
	}

	var all []consumerPosition
	for _, p := range resp.GetPositions() {
		// Show the total lag, which includes open transactions. An older coordinator omits it.
		if p.TotalLag != nil {
			p.End = p.HighWatermark
			p.Lag = p.TotalLag
			p.LagMs = p.TotalLagMs
		}

		all = append(all, consumerPosition{p})
		g.TotalLag += p.GetLag()
		if !slices.Contains(g.Topics, p.GetTopic()) {
			g.Topics = append(g.Topics, p.GetTopic())
		}
	}

	slices.SortStableFunc(all, func(a, b consumerPosition) int { return int(b.GetLagMs() - a.GetLagMs()) })
	g.Positions = paginate(all, r, len(all))
	return &pageToRender{
		templateName: "group",
		title:        resp.GetGroup(),
		autoRefresh:  !g.OffsetsWereReset,
		templateData: g,
	}, nil
}

func deleteConsumerGroupForm(r *http.Request, _ *visitor) (*formPage, error) {
	name := r.FormValue("name")
	return &formPage{
		Title:       "Delete consumer group",
		Subject:     name,
		ConfirmName: name,
		CancelURL:   pageURL("/group", "name", name),
		Text: []string{
			"The committed offsets of the consumer group are deleted permanently. " +
				"The consumer group must have no members.",
		},
	}, nil
}

func (c *Console) deleteConsumerGroup(r *http.Request, v *visitor) (string, error) {
	name := r.FormValue("name")
	if err := checkConfirmation(r, name); err != nil {
		return "", err
	}

	_, err := c.consumerClient.DeleteConsumerGroup(v.ctx, &multiraftv1.DeleteConsumerGroupRequest{Group: name})
	if err != nil {
		return "", err
	}

	c.consumerLagCache.invalidate()
	return pageURL("/groups", "done", "group-deleted"), nil
}

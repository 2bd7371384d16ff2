package console

import (
	"cmp"
	"math"
	"net/http"
	"slices"
	"sync"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// consumerGroupPage is the template data of a consumer group's page.
type consumerGroupPage struct {
	*multiraftv1.DescribeConsumerGroupResponse
	StateName string
	Topics    []string // topics that the consumer group reads or has committed offsets for
	Positions pagedList[consumerPosition]
	TotalLag  int64 // sum of the lag of all partitions
	// UncommittedLag is the part of TotalLag in the UncommittedPartitions, which have no committed
	// offset.
	UncommittedLag        int64
	UncommittedPartitions int
	UnavailablePartitions int // partitions whose lag is unknown
	LagChart              chart
	CanModify             bool
	OffsetsWereReset      bool // true right after an offset reset
}

type consumerPosition struct{ *multiraftv1.ConsumerPosition }

// Cause describes why the consumer group lags in this partition, or returns "" if there is no known
// cause.
func (p consumerPosition) Cause() string {
	if p.hasUnreadRecordsOnly() {
		return "no offset is committed, and no consumer is assigned to the partition"
	}
	if p.GetLag() == 0 || p.GetCause() == multiraftv1.LagCause_LAG_CAUSE_UNSPECIFIED {
		return ""
	}
	return lagCauseTexts[p.GetCause()]
}

// hasUnreadRecordsOnly reports whether the partition has records, but no committed offset or
// member.
func (p consumerPosition) hasUnreadRecordsOnly() bool {
	return p.GetLag() > 0 && p.Committed == nil && p.GetMemberId() == ""
}

// sortKey puts the partitions that were never read first, because their time lag is not measured.
func (p consumerPosition) sortKey() int64 {
	if p.hasUnreadRecordsOnly() {
		return math.MaxInt64
	}
	return p.GetLagMs()
}

// unlistedPositions returns the other partitions of the topics in listed. The coordinator omits
// them, because they have no committed offset or member. All of their records count as lag.
func (c *Console) unlistedPositions(
	v *visitor, listed []*multiraftv1.ConsumerPosition,
) []*multiraftv1.ConsumerPosition {
	isListed := map[uint64]map[uint32]bool{}
	var topics []uint64
	for _, p := range listed {
		if isListed[p.GetTopicId()] == nil {
			isListed[p.GetTopicId()] = map[uint32]bool{}
			topics = append(topics, p.GetTopicId())
		}
		isListed[p.GetTopicId()][p.GetPartition()] = true
	}

	var unlisted []*multiraftv1.ConsumerPosition
	awaitStats := sync.OnceFunc(func() { awaitRefreshes(v.ctx, c.statsCache.refreshIfStale(c)) })
	for _, id := range topics {
		t, ok := c.cfg.Meta().Topic(id)
		if !ok || len(isListed[id]) == len(t.GetPartitions()) || !v.canSeeTopic(t.GetName()) {
			continue
		}

		awaitStats()
		for _, status := range c.partitionStatuses(t) {
			if isListed[id][status.PartitionNumber] {
				continue
			}

			p := &multiraftv1.ConsumerPosition{Topic: t.GetName(), TopicId: id, Partition: status.PartitionNumber}
			if status.HasStatus {
				p.End, p.Lag = new(status.End), new(status.End-status.Start)
			}
			unlisted = append(unlisted, p)
		}
	}
	return unlisted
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
		LagChart:                      c.charts.consumerGroupChart(resp.GetGroup(), v),
		CanModify:                     v.hasDataAndAdminAccess,
		OffsetsWereReset:              r.FormValue("done") != "",
	}

	var all []consumerPosition
	for _, p := range slices.Concat(resp.GetPositions(), c.unlistedPositions(v, resp.GetPositions())) {
		// Show the total lag, which includes open transactions. An older coordinator omits it.
		if p.TotalLag != nil {
			p.End = p.HighWatermark
			p.Lag = p.TotalLag
			p.LagMs = p.TotalLagMs
		}

		all = append(all, consumerPosition{p})
		g.TotalLag += p.GetLag()
		if p.End == nil {
			g.UnavailablePartitions++
		} else if p.Committed == nil {
			g.UncommittedPartitions++
			g.UncommittedLag += p.GetLag()
		}

		if !slices.Contains(g.Topics, p.GetTopic()) {
			g.Topics = append(g.Topics, p.GetTopic())
		}
	}

	slices.SortStableFunc(all, func(a, b consumerPosition) int { return cmp.Compare(b.sortKey(), a.sortKey()) })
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

package console

import (
	"cmp"
	"context"
	"math"
	"net/http"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/broker/lag"
)

// describeConsumerGroupTimeout is below the timeout of the page's refresh, so that the page can show
// the cause of a failure.
const describeConsumerGroupTimeout = 5 * time.Second

// consumerGroupPage is the template data of a consumer group's page.
type consumerGroupPage struct {
	*multiraftv1.DescribeConsumerGroupResponse
	StateName string
	Positions pagedList[consumerPosition]
	TotalLag  int64 // as in the lists and in mrctl
	// UnreadRecords are in the UnreadPartitions, which the consumer group does not consume. They are
	// not part of TotalLag.
	UnreadRecords         int64
	UnreadPartitions      int
	HasHiddenTopics       bool
	UnavailablePartitions int // partitions whose lag is unknown
	LagChart              chart
	ResetForm             *formPage // nil if the visitor may not reset offsets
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
// them, because they have no committed offset or member. All of their records are unread.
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
		for _, partition := range c.partitionStatuses(t) {
			if isListed[id][partition.PartitionNumber] {
				continue
			}

			p := &multiraftv1.ConsumerPosition{Topic: t.GetName(), TopicId: id, Partition: partition.PartitionNumber}
			if partition.HasStatus {
				p.End, p.Lag = new(partition.End), new(partition.End-partition.Start)
			}
			unlisted = append(unlisted, p)
		}
	}
	return unlisted
}

// describeConsumerGroup runs as the visitor.
func (c *Console) describeConsumerGroup(v *visitor, name string) (*multiraftv1.DescribeConsumerGroupResponse, error) {
	ctx, cancel := context.WithTimeout(v.ctx, describeConsumerGroupTimeout)
	defer cancel()

	resp, err := c.consumerClient.DescribeConsumerGroup(ctx, &multiraftv1.DescribeConsumerGroupRequest{Group: name})
	if code := status.Code(err); code == codes.Unavailable || code == codes.DeadlineExceeded {
		return nil, status.Errorf(code, "the coordinator of the consumer group has no leader that responds: %s",
			errorMessage(err))
	}
	return resp, err
}

// hasHiddenTopics reports whether a consumer group reads a topic that the visitor may not see.
func (c *Console) hasHiddenTopics(v *visitor, group string) (bool, error) {
	if v.canListAllResources {
		return false, nil
	}

	ctx, cancel := context.WithTimeout(access.ContextWithoutCaller(v.ctx), describeConsumerGroupTimeout)
	defer cancel()

	req := &multiraftv1.DescribeConsumerGroupRequest{Group: group, SkipLag: true}
	resp, err := c.cfg.Services.DescribeConsumerGroup(ctx, req)
	isHidden := func(p *multiraftv1.ConsumerPosition) bool { return !v.canSeeTopic(p.GetTopic()) }
	return slices.ContainsFunc(resp.GetPositions(), isHidden), err
}

func (c *Console) serveConsumerGroup(_ http.ResponseWriter, r *http.Request, v *visitor) (*pageToRender, error) {
	resp, err := c.describeConsumerGroup(v, r.FormValue("name"))
	if err != nil {
		return nil, err
	}

	g := consumerGroupPage{
		DescribeConsumerGroupResponse: resp,
		StateName:                     consumerGroupStateNames[resp.GetState()],
		LagChart:                      c.charts.consumerGroupChart(resp.GetGroup(), v),
		ResetForm:                     newOffsetResetForm(v, resp),
	}
	if g.HasHiddenTopics, err = c.hasHiddenTopics(v, resp.GetGroup()); err != nil {
		return nil, err
	}

	var all []consumerPosition
	for i, p := range slices.Concat(resp.GetPositions(), c.unlistedPositions(v, resp.GetPositions())) {
		// Show the total lag, which includes open transactions. An older coordinator omits it.
		if p.TotalLag != nil {
			p.End = p.HighWatermark
			p.Lag = p.TotalLag
			p.LagMs = p.TotalLagMs
		}

		all = append(all, consumerPosition{p})
		isConsumed := i < len(resp.GetPositions()) && !lag.IsNoLongerConsumed(resp, p)
		switch {
		case p.End == nil:
			g.UnavailablePartitions++
		case isConsumed:
			g.TotalLag += p.GetLag()
		case p.GetLag() > 0:
			g.UnreadPartitions++
			g.UnreadRecords += p.GetLag()
		}
	}

	slices.SortStableFunc(all, func(a, b consumerPosition) int { return cmp.Compare(b.sortKey(), a.sortKey()) })
	g.Positions = paginate(all, r, len(all))
	return &pageToRender{
		templateName: "group",
		title:        resp.GetGroup(),
		autoRefresh:  true,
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

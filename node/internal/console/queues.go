package console

import (
	"cmp"
	"net/http"
	"time"

	"github.com/multiraftd/multiraftd/internal/queuecontrol"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// queuePage is the template data of a queue's page.
type queuePage struct {
	Queue                 *multiraftv1.Queue
	Total                 *multiraftv1.QueuePartition
	Partitions            pagedList[queuePartitionRow]
	UnavailablePartitions int
	Backlog               chart
	IsPaused, CanModify   bool
}

type queuePartitionRow struct{ *multiraftv1.QueuePartition }

// OldestAge returns the age of the oldest unfinished record.
func (p queuePartitionRow) OldestAge() time.Duration {
	return max(0, time.Since(time.UnixMilli(p.GetOldestMs())))
}

func (c *Console) serveQueues(_ http.ResponseWriter, r *http.Request, v *visitor) (*pageToRender, error) {
	resp, err := c.queueClient.ListQueues(v.ctx, &multiraftv1.ListQueuesRequest{})
	if err != nil {
		return nil, err
	}

	list := searchAndPaginate(resp.GetQueues(), r, (*multiraftv1.Queue).GetGroup)
	return &pageToRender{templateName: "queues", title: "Queues", autoRefresh: true, templateData: list}, nil
}

func (c *Console) serveQueue(_ http.ResponseWriter, r *http.Request, v *visitor) (*pageToRender, error) {
	resp, err := c.queueClient.DescribeQueue(v.ctx, &multiraftv1.DescribeQueueRequest{Group: r.FormValue("name")})
	if err != nil {
		return nil, err
	}

	page := queuePage{Queue: resp.GetQueue(), Total: &multiraftv1.QueuePartition{}}
	page.IsPaused = queuecontrol.IsPaused(page.Queue.GetSettings())
	page.Backlog = c.charts.queueChart(page.Queue.GetGroup(), v)
	page.CanModify = v.hasDataAndAdminAccess

	var rows []queuePartitionRow
	for _, p := range resp.GetPartitions() {
		rows = append(rows, queuePartitionRow{p})
		page.addToTotal(p)
	}

	page.Partitions = paginate(rows, r, len(rows))
	return &pageToRender{
		templateName: "queue",
		title:        page.Queue.GetGroup(),
		autoRefresh:  true,
		templateData: page,
	}, nil
}

func (q *queuePage) addToTotal(p *multiraftv1.QueuePartition) {
	if p.GetError() != "" {
		q.UnavailablePartitions++
	}

	q.Total.Waiting += p.GetWaiting()
	q.Total.Locked += p.GetLocked()
	q.Total.Delayed += p.GetDelayed()
	q.Total.Dead += p.GetDead()
	q.Total.DeadLettered += p.GetDeadLettered()
	q.Total.DeadDropped += p.GetDeadDropped()
	q.Total.Deleted += p.GetDeleted()
	q.Total.AtRangeLimit = q.Total.GetAtRangeLimit() || p.GetAtRangeLimit()
	q.Total.DeadLetterError = cmp.Or(q.Total.GetDeadLetterError(), p.GetDeadLetterError())
}

package console

import (
	"cmp"
	"context"
	"net/http"
	"strconv"
	"time"

	"github.com/multiraftd/multiraftd/internal/async"
	"github.com/multiraftd/multiraftd/internal/queuecontrol"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/raftcore/share"
)

// queueListTimeout bounds the requests for the counts of all listed queues.
const queueListTimeout = 3 * time.Second

// queueSummary is a queue with the totals of the partitions that the visitor may see.
type queueSummary struct {
	Queue                 *multiraftv1.Queue
	Total                 *multiraftv1.QueuePartition
	UnavailablePartitions int
	CanRetry              bool   // the visitor may retry some of the dead records
	Problem               string // why Total is nil
}

func summarizeQueue(resp *multiraftv1.DescribeQueueResponse, v *visitor) queueSummary {
	q := queueSummary{Queue: resp.GetQueue(), Total: &multiraftv1.QueuePartition{}}
	for _, p := range resp.GetPartitions() {
		q.addToTotal(p)
		q.CanRetry = q.CanRetry || p.GetDead() > 0 && v.canReadTopic(p.GetTopic())
	}

	q.CanRetry = q.CanRetry && v.isOffered("/retry-queue", q.Queue.GetGroup())
	return q
}

// IsPaused reports whether the queue's delivery is paused.
func (q queueSummary) IsPaused() bool { return queuecontrol.IsPaused(q.Queue.GetSettings()) }

// queuePage is the template data of a queue's page.
type queuePage struct {
	queueSummary
	Partitions      pagedList[queuePartitionRow]
	Backlog         chart
	DeadLetterTopic string // empty if there is none that the visitor may see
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

	rows := make([]queueSummary, len(resp.GetQueues()))
	for i, queue := range resp.GetQueues() {
		rows[i].Queue = queue
	}

	ctx, cancel := context.WithTimeout(v.ctx, queueListTimeout)
	defer cancel()

	list := searchAndPaginate(rows, r, func(q queueSummary) string { return q.Queue.GetGroup() })
	async.ForEach(rowsPerPageMax, len(list.Rows), func(i int) {
		row := &list.Rows[i]
		req := &multiraftv1.DescribeQueueRequest{Group: row.Queue.GetGroup()}
		described, err := c.queueClient.DescribeQueue(ctx, req)
		if err != nil {
			row.Problem = errorMessage(err)
			return
		}
		*row = summarizeQueue(described, v)
	})

	return &pageToRender{templateName: "queues", title: "Queues", autoRefresh: true, templateData: list}, nil
}

func (c *Console) serveQueue(_ http.ResponseWriter, r *http.Request, v *visitor) (*pageToRender, error) {
	resp, err := c.queueClient.DescribeQueue(v.ctx, &multiraftv1.DescribeQueueRequest{Group: r.FormValue("name")})
	if err != nil {
		return nil, err
	}

	page := queuePage{queueSummary: summarizeQueue(resp, v)}
	page.Backlog = c.charts.queueChart(page.Queue.GetGroup(), v)
	if name := page.Queue.GetSettings()[share.ConfigDeadLetterTopic]; v.canSeeTopic(name) {
		page.DeadLetterTopic = name
	}

	var rows []queuePartitionRow
	for _, p := range resp.GetPartitions() {
		rows = append(rows, queuePartitionRow{p})
	}

	var noticeDetail string
	if records, err := strconv.ParseInt(r.FormValue("retried"), 10, 64); err == nil {
		noticeDetail = "Retried: " + pluralize(records, "record") + "."
	}

	page.Partitions = paginate(rows, r, len(rows))
	return &pageToRender{
		noticeDetail: noticeDetail,
		templateName: "queue",
		title:        page.Queue.GetGroup(),
		autoRefresh:  true,
		templateData: page,
	}, nil
}

func (q *queueSummary) addToTotal(p *multiraftv1.QueuePartition) {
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

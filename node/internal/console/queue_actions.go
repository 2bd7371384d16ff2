package console

import (
	"cmp"
	"fmt"
	"net/http"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/multiraftd/multiraftd/internal/queuecontrol"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// queueForm returns a form that only asks for a confirmation.
func queueForm(title, text string) func(*http.Request, *visitor) (*formPage, error) {
	return func(r *http.Request, _ *visitor) (*formPage, error) {
		name := r.FormValue("name")
		cancelURL := pageURL("/queue", "name", name)
		return &formPage{Title: title, Subject: name, Text: []string{text}, CancelURL: cancelURL}, nil
	}
}

func (c *Console) pauseQueueAction(isPaused bool) formAction {
	form, done := queueForm("Resume queue", "Workers receive records again."), "queue-resumed"
	if isPaused {
		form = queueForm("Pause queue", "Workers receive no more records. Running jobs and producers continue.")
		done = "queue-paused"
	}

	return formAction{showForm(form), func(r *http.Request, v *visitor) (string, error) {
		name := r.FormValue("name")
		_, err := c.queueClient.AlterQueue(v.ctx, queuecontrol.NewPauseRequest(name, isPaused))
		return pageURL("/queue", "name", name, "done", done), err
	}}
}

func (c *Console) retryQueueForm(r *http.Request, v *visitor) (*formPage, error) {
	name := r.FormValue("name")
	resp, err := c.queueClient.DescribeQueue(v.ctx, &multiraftv1.DescribeQueueRequest{Group: name})
	if err != nil {
		return nil, err
	}

	q := summarizeQueue(resp, v)
	f := &formPage{
		Title:     "Retry dead records",
		Subject:   name,
		Summary:   pluralize(q.Total.GetDead(), "dead record") + " will be delivered again, with all attempts.",
		Text:      []string{"The retry includes the records that die before you confirm it."},
		CancelURL: pageURL("/queue", "name", name),
	}

	if q.UnavailablePartitions > 0 {
		f.Text = append(f.Text, "The count omits "+pluralize(q.UnavailablePartitions, "unavailable partition")+".")
	}
	return f, nil
}

func (c *Console) retryDeadRecords(r *http.Request, v *visitor) (string, error) {
	name := r.FormValue("name")
	resp, err := c.queueClient.DescribeQueue(v.ctx, &multiraftv1.DescribeQueueRequest{Group: name})
	if status.Code(err) == codes.PermissionDenied {
		// This is denied too, and puts the attempted action into the audit log.
		_, retryErr := c.queueClient.RetryDeadRecords(v.ctx, &multiraftv1.RetryDeadRecordsRequest{Group: name})
		return "", cmp.Or(retryErr, err)
	}
	if err != nil {
		return "", err
	}

	var records int64
	for _, p := range resp.GetPartitions() {
		if p.GetDead() == 0 && p.GetError() == "" {
			continue
		}

		req := &multiraftv1.RetryDeadRecordsRequest{Group: name, TopicId: p.GetTopicId(), Partition: p.GetPartition()}
		retried, err := c.queueClient.RetryDeadRecords(v.ctx, req)
		if err != nil {
			return "", fmt.Errorf("the retry stopped at %s/%d: %w", p.GetTopic(), p.GetPartition(), err)
		}
		records += retried.GetRecords()
	}
	return pageURL("/queue", "name", name, "done", "queue-retried", "retried", records), nil
}

package console

import (
	"fmt"
	"net/http"
	"slices"

	"google.golang.org/grpc/status"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// deadRecordID has the topic's ID, so that an old form cannot affect a new topic of the same name.
type deadRecordID struct {
	TopicID   uint64
	Partition uint32
	Offset    int64
}

// FormValue returns the value of the record's checkbox.
func (id deadRecordID) FormValue() string {
	return fmt.Sprintf("%d.%d.%d", id.TopicID, id.Partition, id.Offset)
}

func parseSelectedRecords(values []string) ([]deadRecordID, error) {
	values = slices.Compact(slices.Sorted(slices.Values(values)))
	if len(values) == 0 || len(values) > rowsPerPageMax {
		return nil, usageError(fmt.Sprintf("nothing was retried: select 1 to %d records", rowsPerPageMax))
	}

	ids := make([]deadRecordID, len(values))
	for i, value := range values {
		id := &ids[i]
		_, err := fmt.Sscanf(value, "%d.%d.%d", &id.TopicID, &id.Partition, &id.Offset)
		if err != nil || id.Offset < 0 || id.FormValue() != value {
			return nil, usageError(fmt.Sprintf("nothing was retried: the selection %.40q is invalid", value))
		}
	}
	return ids, nil
}

// serveRetrySelected retries the selected dead records. After an error, it shows the list again.
func (c *Console) serveRetrySelected(w http.ResponseWriter, r *http.Request, v *visitor) (*pageToRender, error) {
	done, err := c.retrySelected(r, v)
	if err == nil {
		next := pageURL("/dead-records", "name", r.FormValue("name"), "page", r.FormValue("page"), "done", done)
		http.Redirect(w, r, next, http.StatusSeeOther)
		return nil, nil
	}

	page, listErr := c.serveDeadRecords(w, r, v)
	if listErr != nil {
		return nil, err // the error of the retry matters more to the user
	}

	page.warnings, page.httpStatus = []string{errorMessage(err)}, httpStatusOf(err)
	return page, nil
}

// retrySelected returns a key of successMessages.
func (c *Console) retrySelected(r *http.Request, v *visitor) (done string, err error) {
	ids, err := parseSelectedRecords(r.PostForm["record"])
	if err != nil {
		return "", err
	}

	var retried int64
	for _, id := range ids {
		resp, err := c.queueClient.RetryDeadRecords(v.ctx, &multiraftv1.RetryDeadRecordsRequest{
			Group: r.FormValue("name"), TopicId: id.TopicID, Partition: id.Partition, Offset: &id.Offset,
		})
		if err != nil {
			return "", status.Errorf(status.Code(err), "the retry stopped after %d of %s: %s",
				retried, pluralize(len(ids), "record"), errorMessage(err))
		}
		retried += resp.GetRecords()
	}

	switch retried {
	case int64(len(ids)):
		return "selected-retried", nil
	case 0:
		return "selected-not-dead", nil
	}
	return "selected-partly-retried", nil
}

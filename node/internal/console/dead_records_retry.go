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

func (c *Console) retrySelected(r *http.Request, v *visitor) (string, error) {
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

	done := "selected-partly-retried"
	switch retried {
	case int64(len(ids)):
		done = "selected-retried"
	case 0:
		done = "selected-not-dead"
	}
	return pageURL("/dead-records", "name", r.FormValue("name"), "page", r.FormValue("page"), "done", done), nil
}

package queuecontrol

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"time"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

const (
	// RedriveRecordsMax is the number of dead letters that one call can examine.
	RedriveRecordsMax = 1000
	// RedriveStallMax exceeds the duration of the locks that a failed node leaves.
	RedriveStallMax = 45 * time.Second

	trackingPrefix = "__redrive."
)

// ErrResponseLost tells RedriveAll that a call may have appended letters.
var ErrResponseLost = errors.New("the response was lost")

// RedriveCounts is the JSON form of a redrive's result.
type RedriveCounts struct {
	Redriven  int64 `json:"redriven"`
	Skipped   int64 `json:"skipped"`
	Failed    int64 `json:"failed"`
	Remaining int64 `json:"remaining"`
	InPlace   int64 `json:"in_place"`
	MayRepeat int64 `json:"may_repeat"`
}

// NewRedriveCounts converts a response.
func NewRedriveCounts(r *multiraftv1.RedriveDeadLettersResponse) RedriveCounts {
	return RedriveCounts{
		r.GetRedriven(), r.GetSkipped(), r.GetFailed(), r.GetRemaining(), r.GetInPlace(), r.GetMayRepeat(),
	}
}

// TrackingQueue returns the name of the queue that stores the progress in one dead-letter topic.
func TrackingQueue(queue, topic string) string { return trackingPrefix + queue + ":" + topic }

// IsTrackingQueue reports whether a name is from TrackingQueue. Nobody works on such a queue.
func IsTrackingQueue(name string) bool { return strings.HasPrefix(name, trackingPrefix) }

// CountExamined returns the number of dead letters that a redrive has dealt with.
func CountExamined(r *multiraftv1.RedriveDeadLettersResponse) int64 {
	return r.GetRedriven() + r.GetSkipped() + r.GetFailed()
}

// RedriveAll repeats a call, and returns the totals, also after an error. It examines only as many dead
// letters as existed at first, so it ends even if the jobs keep failing.
func RedriveAll(
	queue string, force bool,
	call func(*multiraftv1.RedriveDeadLettersRequest) (*multiraftv1.RedriveDeadLettersResponse, error),
) (*multiraftv1.RedriveDeadLettersResponse, error) {
	total := new(multiraftv1.RedriveDeadLettersResponse)
	req := &multiraftv1.RedriveDeadLettersRequest{Group: queue, Force: force, RetryFailed: true}
	left := int64(-1)

	for progressAt := time.Now(); time.Since(progressAt) < RedriveStallMax; {
		resp, err := call(req)
		if errors.Is(err, ErrResponseLost) {
			total.MayRepeat += int64(cmp.Or(req.GetMaxRecords(), RedriveRecordsMax))
			continue
		}
		if err != nil {
			return total, err
		}

		total.Redriven += resp.GetRedriven()
		total.Skipped += resp.GetSkipped()
		total.Failed += resp.GetFailed()
		total.MayRepeat += resp.GetMayRepeat()
		total.Remaining = resp.GetRemaining()

		req.RetryFailed = false
		if left < 0 {
			total.InPlace, total.TrackingQueue = resp.GetInPlace(), resp.GetTrackingQueue()
			left = resp.GetRemaining()
		} else {
			left = min(left-CountExamined(resp), resp.GetRemaining())
		}
		if left <= 0 {
			return total, nil
		}

		req.MaxRecords = uint32(min(left, RedriveRecordsMax))
		if CountExamined(resp) > 0 {
			progressAt = time.Now()
		}
	}

	return total, fmt.Errorf("the redrive made no progress for %v; see mrctl cluster health, and then repeat it",
		RedriveStallMax)
}

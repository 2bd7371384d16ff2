package admin

import (
	"errors"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestCheckResponses(t *testing.T) {
	t.Parallel()
	type item = kmsg.ShareFetchResponseTopicPartition
	response := func(code int16, last item) []kmsg.Response {
		topics := []kmsg.ShareFetchResponseTopic{{Partitions: []item{{}}}, {Partitions: []item{last}}}
		return []kmsg.Response{&kmsg.ShareFetchResponse{}, &kmsg.ShareFetchResponse{ErrorCode: code, Topics: topics}}
	}
	refusal, tolerated := kerr.NotLeaderForPartition, kerr.ElectionNotNeeded

	for _, test := range []struct {
		name      string
		responses []kmsg.Response
		want      error
	}{
		{"no error", response(0, item{}), nil},
		{"tolerated error", response(0, item{ErrorCode: tolerated.Code}), nil},
		{"error of the response", response(refusal.Code, item{}), refusal},
		{"error of the last item", response(0, item{ErrorCode: refusal.Code, ErrorMessage: new("moved")}), refusal},
		{"second error code of an item", response(0, item{AcknowledgeErrorCode: refusal.Code}), refusal},
	} {
		if _, err := checkResponses[item](test.responses, 2, tolerated); !errors.Is(err, test.want) {
			t.Errorf("%s: checkResponses() = %v, want %v", test.name, err, test.want)
		}
	}

	if _, err := checkResponses[item](response(0, item{}), 3); err == nil {
		t.Error("checkResponses() accepted 2 items, want an error because 3 are required")
	}
}

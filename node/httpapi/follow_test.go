package httpapi

import (
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// The first event of a resumed stream must keep the offsets of partitions that have not reported yet.
func TestFollowKeepsResumedOffsets(t *testing.T) {
	want := reading{partitions: []int{0, 1}, limit: 1}
	_, next, err := placesAfter("7,1", want)
	testkit.Must(t, err)
	events, w := make(chan event, 1), httptest.NewRecorder()
	events <- event{partition: 1, record: &recordbatch.Record{Offset: 1}, next: 2}
	send(t.Context(), w, want, next, events)
	if got := w.Body.String(); !strings.Contains(got, "id: 7,2\n") {
		t.Errorf("got %q, want an event with ID 7,2", got)
	}
}

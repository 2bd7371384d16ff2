package kafka

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestWaitingFetchReleasesReservation(t *testing.T) {
	t.Parallel()
	req := &kmsg.FetchRequest{
		Version: 12,
		Topics:  []kmsg.FetchRequestTopic{{Topic: "t", Partitions: make([]kmsg.FetchRequestTopicPartition, 1000)}},
	}
	size := len(req.AppendTo(nil))
	retained, waits := waitingRequestBytes(req, size)
	if !waits || retained < size+1000*waitingRequestElementBytes || retained > size*decodeMemoryMultiplier/3 {
		t.Errorf("waitingRequestBytes(Fetch of %d bytes) = %d, %v, want %d to %d, true",
			size, retained, waits, size+1000*waitingRequestElementBytes, size*decodeMemoryMultiplier/3)
	}
}

func TestWaitingShareFetchReleasesReservation(t *testing.T) {
	t.Parallel()
	req := &kmsg.ShareFetchRequest{Version: 2, Topics: make([]kmsg.ShareFetchRequestTopic, 1000)}
	size := len(req.AppendTo(nil))

	retained, waits := waitingRequestBytes(req, size)
	if !waits || retained < 1000*waitingRequestElementBytes || retained >= size*decodeMemoryMultiplier {
		t.Errorf("waitingRequestBytes(ShareFetch of %d bytes) = %d, %v, want %d to %d, true",
			size, retained, waits, 1000*waitingRequestElementBytes, size*decodeMemoryMultiplier)
	}
}

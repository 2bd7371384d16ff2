package broker

import (
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func TestDecompressionCountsAsRequestTime(t *testing.T) {
	testkit.WithFakeClockUpTo(t, time.Hour, func(t *testing.T) {
		b := newBroker(t, request.Config{})
		ctx := access.ContextWithCaller(t.Context(), access.Caller{User: "ada"})
		_, err := b.Reader.codecs.decompress(ctx, nil, func([]byte, int) ([]byte, error) {
			testkit.AdvanceClock(t, 300*time.Millisecond)
			return nil, nil
		}, 1000)
		must(t, err)

		if got := b.Usage.BusiestUsers(1); len(got) != 1 || got[0].GetRequestPercentage() != 30 {
			t.Errorf("BusiestUsers() = %v, want 300 ms of ada in the first second", got)
		}
	})
}

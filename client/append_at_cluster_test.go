package client_test

import (
	"errors"
	"fmt"
	"testing"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/nodes"
)

func TestAppendAtHasOneWinner(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		ctx := testkit.Context(t)
		c := nodes.Start(t, 3).Client(client.Config{})
		_, _, err := c.CreateTopic(ctx, "t", 1, 3)
		testkit.Must(t, err)

		for offset := range int64(20) {
			results := make(chan error)
			for range 2 {
				go func() {
					_, err := c.AppendAt(ctx, "t", 0, offset, client.Record{})
					results <- err
				}()
			}

			a, b := <-results, <-results
			e, _ := errors.AsType[*client.Error](errors.Join(a, b))
			if (a == nil) == (b == nil) || e.Reason != client.OffsetInUse ||
				e.Metadata["high_watermark"] != fmt.Sprint(offset+1) {
				t.Fatalf("two AppendAt(%d) = %v and %v, want one success and one OffsetInUse", offset, a, b)
			}
		}
	})
}

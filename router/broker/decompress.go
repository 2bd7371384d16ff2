package broker

import (
	"cmp"
	"context"
	"errors"
	"runtime"

	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/router/broker/flow"
	"github.com/multiraftd/multiraftd/router/broker/usage"
)

// codecQueue limits concurrent compression and decompression, because each batch can use a CPU and several
// megabytes. Large batches are serialized, so that others need not wait for them.
type codecQueue struct {
	ordinary, large *flow.FairQueue
	usage           *usage.Tracker
}

func newCodecQueue(tracker *usage.Tracker) *codecQueue {
	return &codecQueue{flow.NewFairQueue(runtime.GOMAXPROCS(0)), flow.NewFairQueue(1), tracker}
}

// run calls f, which compresses or decompresses up to the given number of bytes. The time that f takes
// is request time of the caller in ctx.
func (q *codecQueue) run(ctx context.Context, bytes int, f func() ([]byte, error)) (result []byte, err error) {
	queue := q.ordinary
	if bytes > recordbatch.InflatedBytesMax {
		queue = q.large
	}

	// The callers treat every error as a fault of the batch, so the wait cannot be canceled.
	elapsed, waitErr := queue.Run(context.WithoutCancel(ctx), func() { result, err = f() })
	q.usage.Record(ctx, usage.Sample{Time: elapsed})
	return result, cmp.Or(err, waitErr)
}

// decompress first assumes an ordinary size, because the real one is unknown.
func (q *codecQueue) decompress(
	ctx context.Context, b []byte, inflate func([]byte, int) ([]byte, error), bytesMax int,
) ([]byte, error) {
	upTo := func(limit int) ([]byte, error) {
		return q.run(ctx, limit, func() ([]byte, error) { return inflate(b, limit) })
	}

	if bytesMax > recordbatch.InflatedBytesMax && len(b) <= recordbatch.InflatedBytesMax {
		if plain, err := upTo(recordbatch.InflatedBytesMax); !errors.Is(err, recordbatch.ErrBatchTooLarge) {
			return plain, err
		}
	}
	return upTo(bytesMax)
}

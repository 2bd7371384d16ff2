package console

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/registry/decoding"
	"github.com/multiraftd/multiraftd/registry/schema"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func TestRecordDecoderLimitsTime(t *testing.T) {
	testkit.WithFakeClockUpTo(t, time.Hour, func(t *testing.T) {
		d := &recordDecoder{decoder: decoding.New(func(context.Context, decoding.SchemaRef) (schema.Parsed, error) {
			testkit.AdvanceClock(t, schemaLookupTimeout)
			return nil, context.DeadlineExceeded
		}, 1)}

		var r storedRecord
		start := time.Now()
		for id := range byte(10) {
			r.Value = []byte{0, 0, 0, 1, id}
			d.decode(t.Context(), &r)
		}

		if time.Since(start) >= readTimeout || !errors.Is(r.decodedValue.err, errDecodeTime) {
			t.Errorf("decode = %v after %v, want the time limit", r.decodedValue.err, time.Since(start))
		}
	})
}

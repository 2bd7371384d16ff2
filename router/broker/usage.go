package broker

import (
	"context"

	"github.com/multiraftd/multiraftd/router/broker/usage"
)

// AwaitRequestQuota waits until the request quota of the caller in ctx allows another request.
func (b *Broker) AwaitRequestQuota(ctx context.Context) error {
	if delay := b.Usage.Delay(ctx); delay > 0 {
		return b.CallTracker.Sleep(ctx, delay)
	}
	return nil
}

// RecordRequest records a request without records, for a protocol that has no adapter in this package.
func (b *Broker) RecordRequest(ctx context.Context, name string, bytesIn, bytesOut int, hasFailed bool) {
	s := usage.Sample{Request: name, BytesIn: bytesIn, BytesOut: bytesOut}
	s.Time = usage.EstimateTime(0, bytesIn+bytesOut)
	if hasFailed {
		s.Errors = 1
	}
	b.Usage.Record(ctx, s)
}

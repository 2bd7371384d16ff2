package broker

import (
	"context"

	"github.com/multiraftd/multiraftd/router/broker/flow"
)

// Share tracks the memory that one connection has reserved in a node-wide buffer for requests or
// responses. When the buffer is full, waiting client hosts get space in round-robin order.
type Share struct{ share *flow.BufferReservation }

// Inflow returns a Share through which one connection reserves memory for its incoming requests.
// All connections share the node's request buffer. ctx must identify the connection (see
// guard.ContextWithConn).
func (d *Local) Inflow(ctx context.Context) Share {
	return Share{newBufferReservation(ctx, d.requestBuffer)}
}

// Outflow returns a Share through which one connection reserves memory for its responses. All
// connections share the node's response buffer. A client that stops reading is disconnected if
// other clients are waiting for buffer space.
func (d *Local) Outflow(ctx context.Context) Share {
	return Share{d.broker.NewBufferReservation(ctx)}
}

// LargeInflow is like Inflow, for requests that can hold a large batch.
func (d *Local) LargeInflow(ctx context.Context) Share {
	return Share{newBufferReservation(ctx, d.largeRequestBuffer)}
}

// LargeOutflow is like Outflow, for responses with a large batch.
func (d *Local) LargeOutflow(ctx context.Context) Share {
	return Share{d.broker.NewLargeBufferReservation(ctx)}
}

// TakeUpToHostLimit is like Take, but reserves at most what one host may hold, and returns that.
func (s Share) TakeUpToHostLimit(ctx context.Context, n int) (int, error) {
	reserved, err := s.share.TakeUpToHostLimit(ctx, int64(n))
	return int(reserved), err
}

// Take reserves n bytes of the buffer, and waits for free space if necessary.
func (s Share) Take(ctx context.Context, n int) error { return s.share.Take(ctx, int64(n)) }

// TakeSpare reserves n bytes without waiting, but only if at least keepFree bytes then remain for
// other connections. It reports whether it reserved them.
func (s Share) TakeSpare(n, keepFree int) bool {
	return s.share.HasSpace(int64(n+keepFree)) && s.share.TryTake(int64(n))
}

// HasWaiters reports whether any connection is waiting for space in the buffer.
func (s Share) HasWaiters() bool { return s.share.HasWaiters() }

// BlocksWaiter reports whether a waiting connection could use the space that s has reserved.
func (s Share) BlocksWaiter() bool { return s.share.BlocksWaiter() }

// Give releases n bytes of buffer space that Take reserved.
func (s Share) Give(n int) { s.share.Give(int64(n)) }

// During calls send, which must write a response to the client. It measures how long send blocks,
// in order to detect a client that has stopped reading.
func (s Share) During(send func() error) error { return s.share.TrackSend(send) }

// Close releases all buffer space that the connection has reserved through s.
func (s Share) Close() { s.share.Close() }

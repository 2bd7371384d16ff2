package flow

import "context"

// largeMessageOverheadBytes allows for the headers and the small batches beside a large one.
const largeMessageOverheadBytes = 1 << 20

// LargeMessageBytes returns the size of a request or response for a batch of the given size.
func LargeMessageBytes(batchBytes int) int { return batchBytes + largeMessageOverheadBytes }

// NewLargeBufferLimiter returns a BufferLimiter in which one host can hold a message of the given size.
// Large messages have buffers of their own, so that others do not wait for them.
func NewLargeBufferLimiter(messageBytes int) *BufferLimiter {
	return NewBufferLimiter(HostBufferLimitDivisor * messageBytes)
}

// TakeUpToHostLimit is like Take, but lets a message that could never fit wait until it is the only one
// of its host. It returns the bytes that it has reserved.
func (s *BufferReservation) TakeUpToHostLimit(ctx context.Context, n int64) (int64, error) {
	n = min(n, s.limiter.hostBytesMax)
	if err := s.Take(ctx, n); err != nil {
		return 0, err
	}
	return n, nil
}

// HasWaiters reports whether a call is waiting for space in the buffer that s belongs to.
func (s *BufferReservation) HasWaiters() bool { return s.limiter.HasWaiters() }

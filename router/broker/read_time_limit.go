package broker

import "time"

// A read of uncached records holds space in the response buffer while it waits for the disk. After
// these times, it returns the batches that it has.
const (
	// readTimeMax keeps a read of many small batches far below the clients' request timeouts.
	readTimeMax = time.Second
	// contendedReadTimeMax applies while other calls wait for buffer space.
	contendedReadTimeMax = 10 * time.Millisecond
)

func (r *Reader) shouldEndRead(began time.Time) bool {
	elapsed := time.Since(began)
	return elapsed >= readTimeMax || elapsed >= contendedReadTimeMax && r.responseBuffer.HasWaiters()
}

// ShouldEndRead reports whether a request that has been reading since the given time should respond
// with the records that it has.
func (d *Local) ShouldEndRead(began time.Time) bool { return d.broker.Reader.shouldEndRead(began) }

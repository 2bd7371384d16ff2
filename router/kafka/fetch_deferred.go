package kafka

import (
	"context"
	"net"
	"sync/atomic"
	"time"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/broker"
	"github.com/multiraftd/multiraftd/router/outgoing"
)

// A Fetch from a backlog reads only its first partitions before it responds. It takes the sizes of the
// others from the offset index, and reads them while it sends the response.
const (
	// readBytesBeforeDeferring is enough to estimate the speed of the remaining reads.
	readBytesBeforeDeferring = 256 << 10
	// Reads with a limit outside this range are not deferred.
	deferredBytesMin = 64 << 10
	deferredBytesMax = 2 << 20

	// A response that has begun cannot end early. Once one has waited deferredWaitMax for its reads, the
	// node pauses all deferred reads, so that a slow disk leads to shorter responses.
	deferredWaitMax = time.Second
	// That response is then overdue. Its connection closes after overdueTimeMax, or as soon as another
	// request needs its buffer space, if it still has records to read. Clients time out after 30 s by default.
	overdueTimeMax = 24 * time.Second
)

// deferralSwitch pauses the deferred reads of a node.
type deferralSwitch struct{ pausedAt atomic.Pointer[time.Time] }

func (s *deferralSwitch) pause() { s.pausedAt.Store(new(time.Now())) }

func (s *deferralSwitch) isPaused() bool {
	at := s.pausedAt.Load()
	return at != nil && time.Since(*at) < broker.DeferralPause
}

// deferRead reports whether it has given r a deferred read of at most limit bytes.
func (f *activeFetch) deferRead(ctx context.Context, replica partitionReader, r *fetchResult, limit int) (bool, error) {
	led, isLeader := replica.(*broker.LeaderPartition)
	if !isLeader || f.inMemoryRecordBytes < max(readBytesBeforeDeferring, f.bytesMin) ||
		limit < deferredBytesMin || limit > deferredBytesMax || f.conn.listener.server.deferral.isPaused() {
		return false, nil
	}

	// The time limit of a Fetch also applies to the estimated time of its deferred reads.
	slowdown := float64(f.recordBytes()+limit) / float64(f.inMemoryRecordBytes)
	if f.broker.ShouldEndRead(time.Now().Add(-time.Duration(slowdown * float64(time.Since(f.reservedAt))))) {
		return false, nil
	}

	d, err := led.DeferRead(ctx, raftcore.Offset(r.partition.Offset), limit)
	if d == nil || d.Bytes < deferredBytesMin {
		return false, err
	}

	r.setOffsetBounds(d.Bounds.LogStart, d.Bounds.LastStable, d.Bounds.HighWatermark)
	r.deferred = d
	f.deferredBytes += d.Bytes
	f.largestDeferredBytes = max(f.largestDeferredBytes, d.Bytes)
	f.respondNow = true
	return true, nil
}

// recordBytes returns the size of the records in the response.
func (f *activeFetch) recordBytes() int { return f.inMemoryRecordBytes + f.deferredBytes }

// responseMemoryBytes returns how much memory the records need at most while they are sent.
func (f *activeFetch) responseMemoryBytes() int {
	return f.inMemoryRecordBytes + f.largestDeferredBytes
}

// deferredPart is the place of a deferred read in an encoded response.
type deferredPart struct {
	read           *broker.DeferredRead
	partitionIndex int // in fetchResponse.records
	position       int // counts only the bytes that were encoded
}

// sendWithDeferredParts writes an encoded response, and inserts the records of parts. After an error,
// the response is incomplete, so the connection must be closed.
//
// The client drains the socket's buffer while the next part is read. Reading ahead on other goroutines
// would only add CPU time.
func (c *conn) sendWithDeferredParts(encoded net.Buffers, parts []deferredPart) error {
	sent, waited := 0, time.Duration(0)
	for _, part := range parts {
		if err := c.writeResponseBytes(takeBytes(&encoded, part.position-sent)); err != nil {
			return err
		}

		began := time.Now()
		overdue := time.AfterFunc(deferredWaitMax-waited, c.listener.server.deferral.pause)
		records, err := part.read.Load(func() bool { return c.shouldAbandonResponse(waited + time.Since(began)) })
		overdue.Stop()
		sent, waited = part.position, waited+time.Since(began)
		if err == nil {
			err = c.sendRecords(records)
		} else {
			c.listener.server.Logger.Warn(
				"closing a Kafka connection, because a read failed after its response had begun",
				"client", c.remoteAddr, "err", err)
		}

		for i := range records {
			records[i].Release()
		}
		if err != nil {
			return err
		}
	}
	return c.writeResponseBytes(encoded)
}

// shouldAbandonResponse reports whether a response has waited too long for the disk.
func (c *conn) shouldAbandonResponse(waited time.Duration) bool {
	return waited >= deferredWaitMax && (c.responseBuffer.HasWaiters() || waited >= deferredWaitMax+overdueTimeMax)
}

func (c *conn) sendRecords(records []broker.Records) error {
	batches := records[0].Batches
	for _, r := range records[1:] {
		batches = append(batches, r.Batches...)
	}

	m := outgoing.NewSocketMessage(batches)
	defer m.Release()
	for _, b := range batches {
		m.AppendBytes(b)
	}
	return c.writeResponseBytes(m.NetBuffers())
}

// takeBytes removes the first n bytes from b, and returns them.
func takeBytes(b *net.Buffers, n int) (taken net.Buffers) {
	for n > 0 {
		first := (*b)[0]
		count := min(n, len(first))
		taken, n = append(taken, first[:count]), n-count
		if (*b)[0] = first[count:]; count == len(first) {
			*b = (*b)[1:]
		}
	}
	return taken
}

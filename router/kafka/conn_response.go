package kafka

import (
	"context"
	"encoding/binary"
	"io"
	"net"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/internal/async"
	"github.com/multiraftd/multiraftd/router/outgoing"
	"github.com/multiraftd/multiraftd/transport/guard"
)

// closeDelay gives a client the time to read its last responses. Data that arrives on a closed socket
// causes a reset, which can discard them.
const closeDelay = 100 * time.Millisecond

// finishResponses sends the responses to all requests that have been read, and then closes the
// connection. Meanwhile it discards the client's data, so that it notices a disconnect.
func (c *conn) finishResponses(ctx context.Context) {
	var discarder sync.WaitGroup
	discarder.Go(func() {
		// Every error means that the connection is closed.
		_ = c.SetReadDeadline(time.Time{})
		_, _ = io.Copy(io.Discard, c.reader)
		c.authSession.closeConn()
	})

	c.markIdle()
	c.responderWaitGroup.Wait()
	async.Sleep(ctx, closeDelay)
	c.authSession.closeConn()
	discarder.Wait()
}

// reserveResponseBytes reserves memory for a response in the node's response buffer, and waits for
// space if necessary. buildAndSendResponse releases the reservation.
func (c *conn) reserveResponseBytes(ctx context.Context, bytes int) error {
	bytes = min(bytes, fetchReservationBytes)
	if err := c.responseBuffer.Take(ctx, bytes); err != nil {
		return err
	}
	c.reservedResponseBytes += bytes
	return nil
}

// ShrinkResponse reduces the memory reserved for the response to the given number of bytes.
func (c *conn) ShrinkResponse(bytes int) {
	if excess := c.reservedResponseBytes - bytes; excess > 0 {
		c.responseBuffer.Give(excess)
		c.reservedResponseBytes -= excess
	}
}

// buildAndSendResponse completes a request, and releases the memory reserved for the request and
// its response.
func (c *conn) buildAndSendResponse(ctx context.Context, p pendingRequest) error {
	resp := p.buildResponse(ctx)
	c.requestBuffer.Give(p.reservedBytes)
	if p.largeBytes > 0 {
		c.large.requestBuffer.Give(p.largeBytes)
	}
	defer func() {
		c.large.releaseResponse()
		c.responseBuffer.Give(c.reservedResponseBytes)
		c.reservedResponseBytes = 0
	}()

	if resp == nil || ctx.Err() != nil {
		c.recordRequest(ctx, p.usage, 0, 0, 0)
		return ctx.Err()
	}

	errorCount := c.listener.server.Counters.countResponse(resp)
	raiseThrottleTime(resp, p.usage.throttledUntil)
	c.stuckClientObserver.ObserveResponse(resp)
	resp.SetVersion(p.version)
	if p.closeAfterResponse {
		defer async.Sleep(ctx, failedLoginDelay)
	}
	if p.headerlessSASL {
		return c.sendSASLMessage(resp.(*kmsg.SASLAuthenticateResponse))
	}
	return c.sendResponse(ctx, p, resp, errorCount)
}

// sendResponse writes a response. The records of a Fetch are written from their read buffers
// without copying.
func (c *conn) sendResponse(ctx context.Context, p pendingRequest, resp kmsg.Response, errorCount int) error {
	records, _ := resp.(*fetchResponse)
	m := outgoing.NewSocketMessage(records.batches())
	defer m.Release()

	m.CopiedBytes = binary.BigEndian.AppendUint32(append(m.CopiedBytes, 0, 0, 0, 0), uint32(p.correlationID))
	if p.flexibleHeader {
		m.CopiedBytes = append(m.CopiedBytes, 0) // no tagged fields
	}

	if records != nil {
		defer records.releaseRecordBuffers()
		records.encodeInto(m)
	} else {
		m.CopiedBytes = resp.AppendTo(m.CopiedBytes)
	}

	size := m.Len() + records.deferredBytes()
	binary.BigEndian.PutUint32(m.CopiedBytes, uint32(size-4))
	c.recordRequest(ctx, p.usage, size, responseRecordBytes(resp), errorCount)
	if large := c.large.batch; large != nil {
		before, after, batchBytes := large.detach(m.NetBuffers())
		records.releaseRecordBuffers()
		m.Reset()
		return large.send(ctx, c.Conn, before, after, batchBytes)
	}
	if records.deferredBytes() > 0 {
		return c.sendWithDeferredParts(m.NetBuffers(), records.deferred)
	}
	return c.writeResponseBytes(m.NetBuffers())
}

func (c *conn) writeResponseBytes(b net.Buffers) error {
	return c.responseBuffer.During(func() error { return guard.WriteBuffers(c.Conn, b) })
}

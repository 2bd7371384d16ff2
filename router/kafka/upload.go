package kafka

import (
	"errors"
	"fmt"
	"io"
	"os"
	"time"
)

const (
	// uploadStallTimeout is how long a client may send nothing in the middle of a request.
	uploadStallTimeout = 30 * time.Second
	// While other clients wait for the memory of a request, its client may fall behind
	// uploadBytesPerSecondMin by at most uploadLagMax.
	uploadBytesPerSecondMin = 1 << 20
	uploadLagMax            = 10 * time.Second
	// uploadCheckInterval is how often a paused upload looks for such clients.
	uploadCheckInterval = time.Second
)

var (
	errUploadStalled = fmt.Errorf("the client sent nothing for %v in the middle of a request", uploadStallTimeout)
	errUploadTooSlow = errors.New("the client sends less than 1 MiB/s, and other clients are waiting for its memory")
)

// upload reads the body of one request. A request that makes progress may take any time, unless
// other clients are waiting for its memory.
type upload struct {
	conn   *conn
	lagMax time.Duration
	// These fields report in which of the connection's request buffers the upload holds memory.
	holdsMemory, holdsLargeMemory bool
	yieldAt                       time.Time // when the memory goes to waiting clients; moves with each read
}

// readBody fills body, whose memory is reserved in the request buffer.
func (c *conn) readBody(body []byte) error {
	c.upload = upload{conn: c, lagMax: uploadLagMax}
	c.upload.hold(true, false)
	_, err := io.ReadFull(&c.upload, body)
	return err
}

// hold records which memory the upload holds from now on, and forgives its lag so far.
func (u *upload) hold(memory, largeMemory bool) {
	u.holdsMemory, u.holdsLargeMemory = memory, largeMemory
	u.yieldAt = time.Now().Add(u.lagMax)
}

// Read implements io.Reader.
func (u *upload) Read(b []byte) (int, error) {
	if u.conn.reader.Buffered() > 0 {
		return u.readWithCredit(b)
	}

	began := time.Now()
	for now := began; now.Sub(began) < uploadStallTimeout; now = time.Now() {
		if now.After(u.yieldAt) && u.blocksOthers() {
			return 0, errUploadTooSlow
		}

		checkAt := now.Add(uploadCheckInterval)
		if err := u.conn.SetReadDeadline(checkAt); err != nil {
			return 0, err
		}

		n, err := u.readWithCredit(b)
		isTimeToCheck := errors.Is(err, os.ErrDeadlineExceeded) && !time.Now().Before(checkAt)
		if n > 0 || !isTimeToCheck {
			return n, err
		}
	}
	return 0, errUploadStalled
}

// readWithCredit postpones yieldAt by the time that the bytes would take at the minimum rate.
func (u *upload) readWithCredit(b []byte) (int, error) {
	n, err := u.conn.reader.Read(b)
	now := time.Now()
	credit := u.yieldAt.Sub(now) + time.Duration(n)*time.Second/uploadBytesPerSecondMin
	u.yieldAt = now.Add(min(credit, u.lagMax))
	return n, err
}

func (u *upload) blocksOthers() bool {
	return u.holdsMemory && u.conn.requestBuffer.BlocksWaiter() ||
		u.holdsLargeMemory && u.conn.large.requestBuffer.BlocksWaiter()
}

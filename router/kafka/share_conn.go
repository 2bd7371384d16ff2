package kafka

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/raftcore/share"
)

func (l *listener) startShareFetch(ctx context.Context, c *conn, req kmsg.Request) buildResponseFunc {
	return l.shareGroups.StartFetch(ctx, c, req.(*kmsg.ShareFetchRequest))
}

func (l *listener) startShareAcknowledge(ctx context.Context, c *conn, req kmsg.Request) buildResponseFunc {
	return l.shareGroups.StartAcknowledge(ctx, c, req.(*kmsg.ShareAcknowledgeRequest))
}

// closeShareSessions releases the records that the connection's share consumers still hold. That
// counts as a failed attempt, because a record may have crashed the consumer, unless the node
// itself is stopping.
func (c *conn) closeShareSessions() {
	ending := share.Broken
	select {
	case <-c.listener.broker.Stopping():
		ending = share.Withdrawn
	default:
	}

	c.listener.server.shareSessions.CloseConn(c, ending)
}

// ReserveResponse implements share.Conn.
func (c *conn) ReserveResponse(ctx context.Context, bytes int) error {
	if c.reservedResponseBytes >= bytes {
		return nil
	}
	return c.reserveResponseBytes(ctx, bytes-c.reservedResponseBytes)
}

// ThrottleReads implements share.Conn.
func (c *conn) ThrottleReads(wait time.Duration) int32 {
	return millisUntil(c.pauseReading(wait))
}

// ReleasesOnClose implements share.Conn.
func (c *conn) ReleasesOnClose() bool { return c.clientLibrary() == franzGoLibrary }

// FetchesFromAllNodes implements share.Conn.
func (c *conn) FetchesFromAllNodes() bool { return c.clientLibrary() == javaLibrary }

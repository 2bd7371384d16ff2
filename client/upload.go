package client

import (
	"context"
	"net"
	"time"

	"google.golang.org/grpc/credentials"

	"github.com/multiraftd/multiraftd/transport/dial"
)

// A request may take as long to upload as it would at uploadBytesPerSecondMin, up to uploadTimeMax.
// The wait for its response starts after that. gRPC does not report the progress of an upload.
const (
	uploadBytesPerSecondMin = 32 << 10
	uploadTimeMax           = 5 * time.Minute
)

func uploadTimeout(bytes int) time.Duration {
	return min(time.Duration(bytes)*time.Second/uploadBytesPerSecondMin, uploadTimeMax)
}

// unsentBytesMax keeps the upload ahead of a keepalive ping shorter than keepaliveTimeout.
const unsentBytesMax = 16 << 10

// shortQueueCredentials applies unsentBytesMax. A dialer of our own would turn off gRPC's use of proxies.
type shortQueueCredentials struct {
	credentials.TransportCredentials
}

// ClientHandshake implements credentials.TransportCredentials.
func (c shortQueueCredentials) ClientHandshake(
	ctx context.Context, authority string, conn net.Conn,
) (net.Conn, credentials.AuthInfo, error) {
	if err := dial.LimitUnsentBytes(conn, unsentBytesMax); err != nil {
		return nil, nil, err
	}
	return c.TransportCredentials.ClientHandshake(ctx, authority, conn)
}

// Clone implements credentials.TransportCredentials.
func (c shortQueueCredentials) Clone() credentials.TransportCredentials {
	return shortQueueCredentials{c.TransportCredentials.Clone()}
}

// uploadQueue holds the messages of an Append stream that may still be on their way to the node,
// oldest first. Request IDs increase along the stream.
type uploadQueue struct {
	messages      []uploadingMessage
	deadline      time.Time // for the upload of messages[0]
	lastArrivalAt time.Time // when a result last proved the arrival of a message
}

type uploadingMessage struct {
	firstRequestID uint64
	bytes          int
}

func (u *uploadQueue) add(m uploadingMessage, now time.Time) {
	if len(u.messages) == 0 {
		u.deadline = now.Add(uploadTimeout(m.bytes))
	}
	u.messages = append(u.messages, m)
}

// confirm records a result, which proves that its message and all earlier ones have arrived.
func (u *uploadQueue) confirm(requestID uint64, now time.Time) {
	for len(u.messages) > 0 && u.messages[0].firstRequestID <= requestID {
		u.messages, u.lastArrivalAt = u.messages[1:], now
		if len(u.messages) > 0 {
			u.deadline = now.Add(uploadTimeout(u.messages[0].bytes))
		}
	}
}

// mayBeUploading reports whether the request can still be on its way, or wait behind one that is.
func (u *uploadQueue) mayBeUploading(requestID uint64, now time.Time) bool {
	return u.has(requestID) && now.Before(u.deadline)
}

func (u *uploadQueue) has(requestID uint64) bool {
	return len(u.messages) > 0 && requestID >= u.messages[0].firstRequestID
}

// queuedUntil returns when the latest message ahead of the request arrived, or the zero time.
func (u *uploadQueue) queuedUntil(requestID uint64) time.Time {
	if !u.has(requestID) {
		return time.Time{}
	}
	return u.lastArrivalAt
}

package client

import "time"

// A request may take as long to upload as it would at uploadBytesPerSecondMin, up to uploadTimeMax.
// The wait for its response starts after that. gRPC does not report the progress of an upload.
const (
	uploadBytesPerSecondMin = 32 << 10
	uploadTimeMax           = 5 * time.Minute
)

func uploadTimeout(bytes int) time.Duration {
	return min(time.Duration(bytes)*time.Second/uploadBytesPerSecondMin, uploadTimeMax)
}

// uploadQueue holds the messages of an Append stream that may still be on their way to the node,
// oldest first. Request IDs increase along the stream.
type uploadQueue struct {
	messages []uploadingMessage
	deadline time.Time // for the upload of messages[0]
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
		u.messages = u.messages[1:]
		if len(u.messages) > 0 {
			u.deadline = now.Add(uploadTimeout(u.messages[0].bytes))
		}
	}
}

// mayBeUploading reports whether the request can still be on its way, or wait behind one that is.
func (u *uploadQueue) mayBeUploading(requestID uint64, now time.Time) bool {
	return len(u.messages) > 0 && requestID >= u.messages[0].firstRequestID && now.Before(u.deadline)
}

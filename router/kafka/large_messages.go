package kafka

import (
	"context"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/broker"
)

// largeMessages is the state of a connection for requests and responses with a large batch.
type largeMessages struct {
	requestBuffer, responseBuffer broker.Share
	responseBytes                 int // reserved in responseBuffer
	// rejections holds the errors of the batches that were left out of the request just read.
	rejections map[batchPosition]error
}

func (l *largeMessages) releaseResponse() {
	if l.responseBytes > 0 {
		l.responseBuffer.Give(l.responseBytes)
		l.responseBytes = 0
	}
}

func (l *largeMessages) close() {
	l.requestBuffer.Close()
	l.responseBuffer.Close()
}

// readLargeEntry waits for memory, and then reads an entry that will be alone in the response.
func (f *activeFetch) readLargeEntry(
	ctx context.Context, replica partitionReader, from raftcore.Offset, bytesMax, entryBytes int,
) (_ broker.Records, err error) {
	large := &f.conn.large
	f.conn.ShrinkResponse(0)
	large.releaseResponse()
	if large.responseBytes, err = large.responseBuffer.TakeUpToHostLimit(ctx, entryBytes); err != nil {
		return broker.Records{}, err // the connection has closed
	}
	return replica.ReadWithEntryLimit(ctx, from, bytesMax, entryBytes)
}

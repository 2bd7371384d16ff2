package kafka

import (
	"github.com/multiraftd/multiraftd/router/broker"
)

// largeMessages is the state of a connection for requests and responses with a large batch.
type largeMessages struct {
	requestBuffer, responseBuffer broker.Share
	// batch is set while the response is built, if it has a large batch.
	batch *largeBatch
	// rejections holds the errors of the batches that were left out of the request just read.
	rejections map[batchPosition]error
}

func (l *largeMessages) releaseResponse() {
	if l.batch != nil {
		l.batch.unload()
		l.batch = nil
	}
}

func (l *largeMessages) close() {
	l.requestBuffer.Close()
	l.responseBuffer.Close()
}

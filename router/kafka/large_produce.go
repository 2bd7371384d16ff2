package kafka

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/multiraftd/multiraftd/raftcore"
)

const (
	// largeProduceBytesMax is well above Kafka's own default limit of 100 MiB.
	largeProduceBytesMax = 256 << 20
	// largeProduceLagMax replaces uploadLagMax, because the memory for large batches is scarce.
	largeProduceLagMax = 5 * time.Second
)

var errShuttingDown = errors.New("the node is shutting down")

// batchPosition locates a batch in the arrays of a Produce request.
type batchPosition struct{ topic, partition int }

// largeProduce serves a Produce request that may not fit in memory. It appends the batches in pieces as
// they arrive, each like a request of its own, and merges the responses. A piece holds one large batch,
// or several small ones. A batch above its topic's limit is discarded.
type largeProduce struct {
	*conn
	ctx    context.Context
	stream produceStream
	header produceHeader

	// These fields describe the current piece.
	topics                    []kmsg.ProduceRequestTopic
	unusedBuffer              []byte
	reservedBytes, largeBytes int
	startedAt                 time.Time
	// unrecordedBytes is the part of the request that no started piece has counted as usage.
	unrecordedBytes int

	// Only the goroutine that writes responses uses these fields.
	response kmsg.ProduceResponse
	hasError bool
}

func (c *conn) serveLargeProduce(ctx context.Context, r rawRequest) error {
	if r.version < r.minVersion || r.version > r.maxVersion {
		return unsupportedVersionError(&r)
	}

	c.upload = upload{conn: c, lagMax: largeProduceLagMax}
	l := &largeProduce{conn: c, ctx: ctx, unrecordedBytes: r.unreadBytes, startedAt: time.Now()}
	l.stream = produceStream{source: &c.upload, bytesLeft: r.unreadBytes, version: r.version}
	if l.header = l.stream.readHeader(); l.stream.err == nil {
		c.identifyClient(l.header.clientID, &l.header.request)
		c.listener.server.Counters.countRequest(r.key)
		c.stuckClientObserver.ObserveRequest(&l.header.request, c.clientID)
	}

	l.stream.readTopics(l.readBatch)
	l.startPiece(true)
	if err := l.stream.err; err != nil {
		return fmt.Errorf("cannot read a Produce request of %d bytes: %w", r.unreadBytes, err)
	}
	return nil
}

func (l *largeProduce) readBatch(topic produceTopicKey, partition int32, bytes int) {
	p := kmsg.ProduceRequestTopicPartition{Partition: partition}
	rejection := l.listener.broker.CheckBatchSize(l.topicID(topic), bytes)
	if rejection != nil {
		l.stream.discard(bytes)
	} else if bytes >= 0 {
		p.Records = l.allocate(bytes)
		l.stream.read(p.Records)
	}

	if n := len(l.topics); n == 0 || topic != (produceTopicKey{l.topics[n-1].Topic, l.topics[n-1].TopicID}) {
		l.topics = append(l.topics, kmsg.ProduceRequestTopic{Topic: topic.name, TopicID: topic.id})
	}

	t := &l.topics[len(l.topics)-1]
	if rejection != nil {
		if l.large.rejections == nil {
			l.large.rejections = map[batchPosition]error{}
		}
		l.large.rejections[batchPosition{len(l.topics) - 1, len(t.Partitions)}] = rejection
	}
	t.Partitions = append(t.Partitions, p)

	// The rest of the request could take long, and others may be waiting for the memory.
	if l.largeBytes > 0 && l.stream.bytesLeft > readBufferBytes {
		l.startPiece(false)
	}
}

// topicID returns 0 for an unknown topic, which has the default limits.
func (l *largeProduce) topicID(topic produceTopicKey) uint64 {
	if l.stream.version >= produceTopicIDMinVersion {
		return l.listener.recordHandler.metadataLookup.TopicIDFromUUID(topic.id)
	}

	t, _ := l.listener.broker.Topic(topic.name) // produce reports the error
	return t.GetTopicId()
}

// allocate starts the current piece before it waits for memory, so that connections cannot deadlock.
func (l *largeProduce) allocate(bytes int) []byte {
	if bytes > len(l.unusedBuffer) {
		l.startPiece(false)
		if l.stream.err == nil {
			l.stream.err = l.reserveBuffer(bytes)
			l.upload.hold(l.reservedBytes > 0, l.largeBytes > 0)
		}
	}
	if l.stream.err != nil {
		return nil
	}

	b := l.unusedBuffer[:bytes:bytes]
	l.unusedBuffer = l.unusedBuffer[bytes:]
	return b
}

func (l *largeProduce) reserveBuffer(batchBytes int) (err error) {
	if batchBytes <= raftcore.OrdinaryEntryBytesMax {
		size := max(batchBytes, min(l.stream.bytesLeft, pooledProduceBytesMax))
		l.unusedBuffer, l.reservedBytes, err = l.allocateBody(l.ctx, kmsg.Produce, size, size)
		return err
	}

	if l.largeBytes, err = l.large.requestBuffer.TakeUpToHostLimit(l.ctx, batchBytes); err == nil {
		l.unusedBuffer = make([]byte, batchBytes)
	}
	return err
}

// startPiece starts the appends of the batches that have been read.
func (l *largeProduce) startPiece(isLast bool) {
	if l.stream.err != nil || len(l.topics) == 0 && !isLast {
		return
	}
	if l.listener.broker.Enter() != nil {
		l.stream.err = errShuttingDown
		return
	}

	// With acks=0, an error closes the connection. That must wait for the last piece.
	piece := l.header.request
	if piece.Topics = l.topics; piece.Acks == 0 {
		piece.Acks = 1
	}

	ctx := l.authSession.callerCtx
	buildResponse := l.listener.recordHandler.produce(ctx, l.conn, &piece)
	usage := l.beginRequestUsage(kmsg.Produce, l.unrecordedBytes-l.stream.bytesLeft, l.startedAt)
	usage.isPiece, l.unrecordedBytes = !isLast, l.stream.bytesLeft
	l.submit(pendingRequest{
		correlationID: l.header.correlationID, version: piece.Version, flexibleHeader: piece.IsFlexible(),
		callerCtx: ctx, reservedBytes: l.reservedBytes, largeBytes: l.largeBytes, usage: usage,
		buildResponse: func(ctx context.Context) kmsg.Response {
			l.mergeResponse(buildResponse(ctx).(*kmsg.ProduceResponse))
			if !isLast {
				return nil
			}
			return l.finishProduce(l.header.request.Acks, &l.response, l.hasError)
		},
	})

	l.topics, l.unusedBuffer, l.reservedBytes, l.largeBytes = nil, nil, 0, 0
	l.upload.hold(false, false)
}

func (l *largeProduce) mergeResponse(piece *kmsg.ProduceResponse) {
	all := &l.response
	all.ThrottleMillis = piece.ThrottleMillis
	for _, t := range piece.Topics {
		for _, p := range t.Partitions {
			l.hasError = l.hasError || p.ErrorCode != 0
		}

		if n := len(all.Topics); n > 0 && all.Topics[n-1].Topic == t.Topic && all.Topics[n-1].TopicID == t.TopicID {
			all.Topics[n-1].Partitions = append(all.Topics[n-1].Partitions, t.Partitions...)
		} else {
			all.Topics = append(all.Topics, t)
		}
	}

	for _, b := range piece.Brokers {
		isSame := func(old kmsg.ProduceResponseBroker) bool { return old.NodeID == b.NodeID }
		if !slices.ContainsFunc(all.Brokers, isSame) {
			all.Brokers = append(all.Brokers, b)
		}
	}
}

package clienttest

import (
	"slices"
	"strconv"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

const defaultReadResponseBytes = 1 << 20

// readStream is the state of one Read stream.
type readStream struct {
	service               *logService
	partition             *partition
	partitionID           uint32
	nextOffset, endOffset int64 // endOffset is -1 if the stream keeps following new records
	responseBytesMax      int
	sendCompressed        bool // send compressed batches without decompressing them
	sendAppendTimes       bool // whether the client requested the time each batch was stored
	// extendsEndOffsetIfCompacted makes the stream read past the requested end offset if compaction
	// has processed later records. Compaction may have replaced a key's unread record with one
	// beyond that offset, and the reader would otherwise miss the key.
	extendsEndOffsetIfCompacted bool
	clientRack                  string
	earliestRedirectTime        time.Time
}

func (s *logService) Read(
	req *multiraftv1.ReadRequest, rpc grpc.ServerStreamingServer[multiraftv1.ReadResponse],
) error {
	r, first, err := s.startRead(req)
	if err != nil {
		return err
	}
	if err := rpc.Send(first); err != nil {
		return err
	}

	for r.endOffset < 0 || r.nextOffset < r.endOffset {
		resp, wait, err := r.nextResponse()
		if err != nil {
			return err
		}

		if resp == nil {
			select {
			case <-wait:
				continue
			case <-rpc.Context().Done():
				return rpc.Context().Err()
			}
		}

		if err := rpc.Send(resp); err != nil || resp.Redirect != nil {
			return err
		}
	}

	return nil
}

func (s *logService) startRead(req *multiraftv1.ReadRequest) (*readStream, *multiraftv1.ReadResponse, error) {
	s.cluster.mu.Lock()
	defer s.cluster.mu.Unlock()

	p, refused := s.findPartition(&multiraftv1.AppendItem{TopicId: req.GetTopicId(), Partition: req.GetPartition()})
	if refused != nil {
		return nil, nil, toStatusError(refused)
	}

	switch s.cluster.faultToInject(Call{Node: s.nodeID, Read: true, Partition: req.GetPartition()}) {
	case NoLeader:
		return nil, nil, toStatusError(newAppendError(codes.Unavailable, "NO_LEADER",
			"a leader election is in progress", defaultRetryAfterMillis))
	case Behind:
		return nil, nil, toStatusError(newAppendError(codes.NotFound, "UNKNOWN_TOPIC", "no such topic", 0))
	case Denied:
		return nil, nil, toStatusError(accessDeniedError("read"))
	}

	r := &readStream{
		service:          s,
		partition:        p,
		partitionID:      req.GetPartition(),
		endOffset:        p.nextOffset,
		responseBytesMax: int(req.GetMaxBytes()),
		sendCompressed:   req.GetTakesCompressed(),
		sendAppendTimes:  req.GetLogTimes(),
	}

	r.extendsEndOffsetIfCompacted = !req.GetFollow() && (req.ToOffset == nil || req.GetEndMayMove())
	r.clientRack, r.earliestRedirectTime =
		req.GetRack(), time.Now().Add(time.Duration(req.GetRedirectAfterMs())*time.Millisecond)
	if r.responseBytesMax == 0 {
		r.responseBytesMax = defaultReadResponseBytes
	}
	if req.ToOffset != nil {
		r.endOffset = req.GetToOffset()
	}
	if req.GetFollow() {
		r.endOffset = -1
	}
	if refused := r.seekToRequestedStart(req); refused != nil {
		return nil, nil, toStatusError(refused)
	}

	return r, &multiraftv1.ReadResponse{
		NextOffset:    r.nextOffset,
		HighWatermark: p.nextOffset,
		LogStart:      p.logStartOffset,
		EndOffset:     r.endOffset,
	}, nil
}

func (r *readStream) seekToRequestedStart(req *multiraftv1.ReadRequest) *multiraftv1.AppendError {
	switch from := req.GetFrom().(type) {
	case *multiraftv1.ReadRequest_Offset:
		r.nextOffset = from.Offset
	case *multiraftv1.ReadRequest_TimestampMs:
		r.nextOffset = r.partition.offsetForTimestamp(from.TimestampMs)
	case *multiraftv1.ReadRequest_Position:
		r.nextOffset = r.partition.logStartOffset
		if from.Position == multiraftv1.Position_POSITION_END {
			r.nextOffset = r.partition.nextOffset
		}
	default:
		return newAppendError(codes.InvalidArgument, "INVALID_ARGUMENT", "the read request must set the from field", 0)
	}

	if r.nextOffset < r.partition.logStartOffset || r.nextOffset > r.partition.nextOffset {
		return r.outOfRangeError()
	}
	return nil
}

func (r *readStream) outOfRangeError() *multiraftv1.AppendError {
	e := newAppendError(codes.OutOfRange, "OFFSET_OUT_OF_RANGE", "the requested offset is out of range", 0)
	e.Metadata = map[string]string{
		"start_offset":   strconv.FormatInt(r.partition.logStartOffset, 10),
		"high_watermark": strconv.FormatInt(r.partition.nextOffset, 10),
	}
	return e
}

// offsetForTimestamp returns the base offset of the first batch that has a timestamp at or after
// millis. If no batch does, it returns the log end offset.
func (p *partition) offsetForTimestamp(millis int64) int64 {
	for _, b := range p.batches {
		if info, err := recordbatch.ParseStoredHeader(b); err == nil && info.MaxTimestamp >= millis {
			return info.BaseOffset
		}
	}
	return p.nextOffset
}

// nextResponse returns the next response. If there are no new batches, it instead returns a channel
// that is closed when a batch arrives.
func (r *readStream) nextResponse() (*multiraftv1.ReadResponse, chan struct{}, error) {
	r.service.cluster.mu.Lock()
	defer r.service.cluster.mu.Unlock()

	switch r.service.cluster.faultToInject(Call{Node: r.service.nodeID, Read: true, Partition: r.partitionID}) {
	case BreakBefore, BreakAfter:
		return nil, nil, errConnectionBroken
	case Denied:
		return nil, nil, toStatusError(accessDeniedError("read"))
	case Truncated:
		r.partition.dropFirstBatch()
	}

	if r.partition.topicDeleted {
		return nil, nil, errConnectionBroken
	}
	if r.nextOffset < r.partition.logStartOffset {
		return nil, nil, toStatusError(r.outOfRangeError())
	}

	target := r.service.cluster.redirectTarget(r.partition, r.service.nodeID, r.clientRack)
	if target != nil && !time.Now().Before(r.earliestRedirectTime) {
		return &multiraftv1.ReadResponse{NextOffset: r.nextOffset, EndOffset: r.endOffset, Redirect: target}, nil, nil
	}
	if r.extendsEndOffsetIfCompacted {
		r.endOffset = max(r.endOffset, r.partition.compaction.GetHorizon())
	}

	resp := &multiraftv1.ReadResponse{
		HighWatermark: r.partition.nextOffset,
		LogStart:      r.partition.logStartOffset,
		EndOffset:     r.endOffset,
		Compaction:    r.partition.compaction,
	}

	resp.FromOffset = new(r.nextOffset)

	bytes := 0
	for _, b := range r.partition.batches {
		info, err := recordbatch.ParseStoredHeader(b)
		if err != nil {
			return nil, nil, err
		}
		if info.EndOffset() <= r.nextOffset {
			continue
		}
		if len(resp.Batches) > 0 &&
			(bytes+len(b) > r.responseBytesMax || r.endOffset >= 0 && r.nextOffset >= r.endOffset) {
			break
		}

		if !r.sendCompressed {
			b, err = decompress(b)
			if err != nil {
				return nil, nil, err
			}
		}

		if !r.sendAppendTimes && info.LeaderEpoch != leaderEpoch {
			b = slices.Clone(b)
			recordbatch.SetBase(b, info.BaseOffset, leaderEpoch)
		}

		resp.Batches = append(resp.Batches, b)
		bytes += len(b)
		r.nextOffset = info.EndOffset()
	}

	if len(resp.Batches) == 0 {
		if r.nextOffset >= r.partition.nextOffset {
			return nil, r.partition.batchAdded, nil
		}
		r.nextOffset = r.partition.nextOffset // the partition ends with a gap
	}

	resp.NextOffset = r.nextOffset
	return resp, nil, nil
}

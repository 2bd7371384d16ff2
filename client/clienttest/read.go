package clienttest

import (
	"slices"
	"strconv"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

const readBytesDefault = 1 << 20

// readStream is the state of one Read stream.
type readStream struct {
	s              *logService
	p              *partition
	partitionID    uint32
	next, end      int64 // end is -1 for a following read
	bytesMax       int
	sendCompressed bool // whether to send compressed batches as stored
	logTimes       bool // whether the client requested log times
}

func (s *logService) Read(req *multiraftv1.ReadRequest, rpc grpc.ServerStreamingServer[multiraftv1.ReadResponse]) error {
	r, first, err := s.startRead(req)
	if err != nil {
		return err
	}
	if err := rpc.Send(first); err != nil {
		return err
	}
	for r.end < 0 || r.next < r.end {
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
		if err := rpc.Send(resp); err != nil {
			return err
		}
	}
	return nil
}

func (s *logService) startRead(req *multiraftv1.ReadRequest) (*readStream, *multiraftv1.ReadResponse, error) {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	p, refused := s.findPartition(&multiraftv1.AppendItem{TopicId: req.GetTopicId(), Partition: req.GetPartition()})
	if refused != nil {
		return nil, nil, statusOf(refused)
	}
	switch s.c.faultOf(Call{Node: s.node, Read: true, Partition: req.GetPartition()}) {
	case NoLeader:
		return nil, nil, statusOf(appendError(codes.Unavailable, "NO_LEADER", "a leader election is in progress", retryMillis))
	case Behind:
		return nil, nil, statusOf(appendError(codes.NotFound, "UNKNOWN_TOPIC", "no such topic", 0))
	case Denied:
		return nil, nil, statusOf(denied("read"))
	}
	r := &readStream{s: s, p: p, partitionID: req.GetPartition(), end: p.nextOffset, bytesMax: int(req.GetMaxBytes()), sendCompressed: req.GetTakesCompressed() && !s.c.plainOnly, logTimes: req.GetLogTimes()}
	if r.bytesMax == 0 {
		r.bytesMax = readBytesDefault
	}
	if req.ToOffset != nil {
		r.end = req.GetToOffset()
	}
	if req.GetFollow() {
		r.end = -1
	}
	if refused := r.seek(req); refused != nil {
		return nil, nil, statusOf(refused)
	}
	return r, &multiraftv1.ReadResponse{NextOffset: r.next, HighWatermark: p.nextOffset, LogStart: p.logStart, EndOffset: r.end}, nil
}

func (r *readStream) seek(req *multiraftv1.ReadRequest) *multiraftv1.AppendError {
	switch from := req.GetFrom().(type) {
	case *multiraftv1.ReadRequest_Offset:
		r.next = from.Offset
	case *multiraftv1.ReadRequest_TimestampMs:
		r.next = r.p.offsetAt(from.TimestampMs)
	case *multiraftv1.ReadRequest_Position:
		r.next = r.p.logStart
		if from.Position == multiraftv1.Position_POSITION_END {
			r.next = r.p.nextOffset
		}
	default:
		return appendError(codes.InvalidArgument, "INVALID_ARGUMENT", "the read request must set the from field", 0)
	}
	if r.next < r.p.logStart || r.next > r.p.nextOffset {
		return r.outOfRange()
	}
	return nil
}

func (r *readStream) outOfRange() *multiraftv1.AppendError {
	e := appendError(codes.OutOfRange, "OFFSET_OUT_OF_RANGE", "the requested offset is out of range", 0)
	e.Metadata = map[string]string{"start_offset": strconv.FormatInt(r.p.logStart, 10), "high_watermark": strconv.FormatInt(r.p.nextOffset, 10)}
	return e
}

// offsetAt returns the base offset of the first batch with a timestamp of at least millis, or the
// end offset if there is none.
func (p *partition) offsetAt(millis int64) int64 {
	for _, b := range p.batches {
		if info, err := recordbatch.ParseHeader(b); err == nil && info.MaxTimestamp >= millis {
			return info.BaseOffset
		}
	}
	return p.nextOffset
}

// nextResponse returns the next response or, if there are no new batches, a channel to wait on.
func (r *readStream) nextResponse() (*multiraftv1.ReadResponse, chan struct{}, error) {
	r.s.c.mu.Lock()
	defer r.s.c.mu.Unlock()
	switch r.s.c.faultOf(Call{Node: r.s.node, Read: true, Partition: r.partitionID}) {
	case BreakBefore, BreakAfter:
		return nil, nil, errBroken
	case Denied:
		return nil, nil, statusOf(denied("read"))
	case Truncated:
		r.p.truncate()
	}
	if r.p.deleted {
		return nil, nil, errBroken
	}
	if r.next < r.p.logStart {
		return nil, nil, statusOf(r.outOfRange())
	}
	resp := &multiraftv1.ReadResponse{HighWatermark: r.p.nextOffset, LogStart: r.p.logStart, EndOffset: r.end}
	bytes := 0
	for _, b := range r.p.batches {
		info, err := recordbatch.ParseHeader(b)
		if err != nil {
			return nil, nil, err
		}
		if info.BaseOffset+int64(info.Count) <= r.next {
			continue
		}
		if len(resp.Batches) > 0 && (bytes+len(b) > r.bytesMax || r.end >= 0 && r.next >= r.end) {
			break
		}
		if !r.sendCompressed {
			if b, err = decompress(b); err != nil {
				return nil, nil, err
			}
		}
		if !r.logTimes && info.LeaderEpoch != leaderEpoch {
			b = slices.Clone(b)
			recordbatch.SetBase(b, info.BaseOffset, leaderEpoch)
		}
		resp.Batches = append(resp.Batches, b)
		bytes += len(b)
		r.next = info.BaseOffset + int64(info.Count)
	}
	if len(resp.Batches) == 0 {
		return nil, r.p.grown, nil
	}
	resp.NextOffset = r.next
	return resp, nil, nil
}

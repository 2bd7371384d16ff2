package broker

import (
	"cmp"
	"context"
	"errors"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/multiraftd/multiraftd/actors"
	metav1 "github.com/multiraftd/multiraftd/proto/multiraft/meta/v1"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/router/access"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/internal/lag"
	"github.com/multiraftd/multiraftd/router/outgoing"
	"github.com/multiraftd/multiraftd/router/reason"
)

const (
	ReadBytesDefault = 1 << 20 // of batches in one response, unless the client sets a size
	readBytesMax     = 8 << 20
	// readWaitMax is how long a Read waits for its user's quota. It is longer than for appends: nobody waits for the answer, and a client
	// that begins again costs more than one that waits.
	readWaitMax = 30 * time.Second
)

// ReadSink receives the responses of a streaming read and accounts for the memory that they hold.
type ReadSink interface {
	// Reserve waits for buffer space for a response of n bytes. Give returns space that was not used.
	Reserve(ctx context.Context, n int64) error
	Give(n int64)
	// Send sends a response for which reserved bytes were reserved, and releases lent afterwards.
	Send(resp *multiraftv1.ReadResponse, lent *outgoing.Memory, reserved int64) error
	// Flush waits until the client has received the responses that hold buffer space.
	Flush() error
	// Relay sends req to node n and passes that node's responses on.
	Relay(ctx context.Context, n raftcore.NodeID, o Origin, req *multiraftv1.ReadRequest) error
}

// Read streams the committed records of one partition to out. The caller must have entered
// [Broker.Calls] as a read.
func (s *Reader) Read(ctx context.Context, req *multiraftv1.ReadRequest, out ReadSink) error {
	if err := cmp.Or(checkRead(req), mayTopic(ctx, s.deps, acl.Read, req.GetTopicId())); err != nil {
		return err
	}
	t := s.core.Table()
	g, err := groupOf(t, req.GetTopicId(), req.GetPartition())
	if err != nil {
		return err
	}
	topic, _ := t.Meta.Topic(req.GetTopicId())
	h, ok := t.Hosted(g)
	var st *actors.Status
	if ok {
		st = h.Board.Load()
	}
	if st == nil || st.Failure != "" {
		return s.readElsewhere(ctx, t, g, st, req, out)
	}
	r := &reading{s: s, ctx: ctx, h: h, topic: topic, partition: req.GetPartition(), out: out,
		bytesMax: min(cmp.Or(int(req.GetMaxBytes()), ReadBytesDefault), readBytesMax), inflates: req.GetTakesCompressed(), times: req.GetLogTimes(), member: req.GetMemberId()}
	first, err := r.begin(req)
	if err != nil {
		return err
	}
	if err := r.out.Send(first, nil, 0); err != nil {
		return err
	}
	return r.run()
}

func checkRead(req *multiraftv1.ReadRequest) error {
	switch from := req.GetFrom().(type) {
	case *multiraftv1.ReadRequest_Offset:
		if from.Offset < 0 {
			return reason.InvalidField("offset", "%d is negative", from.Offset)
		}
	case *multiraftv1.ReadRequest_Position:
		if p := from.Position; p != multiraftv1.Position_POSITION_START && p != multiraftv1.Position_POSITION_END {
			return reason.InvalidField("position", "the read request's position must be POSITION_START or POSITION_END, not %v", p)
		}
	case *multiraftv1.ReadRequest_TimestampMs:
	default:
		return reason.InvalidField("from", "the read request has no starting point; set the offset, position or timestamp_ms field")
	}
	if req.ToOffset == nil {
		return nil
	}
	if req.GetFollow() {
		return reason.InvalidField("to_offset", "a read request cannot both stop at an offset (to_offset) and keep waiting for new records (follow)")
	}
	if req.GetToOffset() < 0 {
		return reason.InvalidField("to_offset", "%d is negative", req.GetToOffset())
	}
	return nil
}

// readElsewhere passes on what another node reads.
func (s *Reader) readElsewhere(ctx context.Context, t *dispatch.Table, g raftcore.GroupID, st *actors.Status, req *multiraftv1.ReadRequest, out ReadSink) error {
	o := OriginOf(ctx)
	otherwise := reason.Errorf(reason.NotLeader, "Raft group %d has no replica on node %d", g, s.core.Node())
	if st != nil {
		otherwise = reason.Errorf(reason.ReplicaFailed, "the replica of Raft group %d on node %d has failed: %s", g, s.core.Node(), st.Failure)
	}
	r, err := s.routes.aside(t, g, o, otherwise)
	if err != nil {
		return err
	}
	req = proto.CloneOf(req)
	req.MaxBytes = min(cmp.Or(req.GetMaxBytes(), ReadBytesDefault), ReadBytesDefault) // a response is held here before there is room for it
	return out.Relay(ctx, r.Node, o, req)
}

// begin finds where to begin and to stop. The leader is asked only where the answer depends on the end.
func (r *reading) begin(req *multiraftv1.ReadRequest) (*multiraftv1.ReadResponse, error) {
	local, err := r.bounds()
	if err != nil {
		return nil, err
	}
	if req, err = r.resumed(req, local.start); err != nil {
		return nil, err
	}
	end := local
	if needsEnd(req, local.high) {
		if end, err = r.linearizable(); err != nil {
			return nil, err
		}
	}
	r.known = max(local.high, end.high)
	if r.next, err = r.position(req, local, end); err != nil {
		return nil, err
	}
	r.end = end.high
	switch {
	case req.GetFollow():
		r.end = -1
	case req.ToOffset != nil:
		r.end = min(raftcore.Offset(req.GetToOffset()), r.known)
	}
	if r.end >= 0 {
		if _, byTime := req.GetFrom().(*multiraftv1.ReadRequest_TimestampMs); byTime {
			r.next = min(r.next, r.end)
		}
	}
	return &multiraftv1.ReadResponse{NextOffset: int64(r.next), HighWatermark: int64(r.known), LogStart: int64(local.start), EndOffset: int64(r.end),
		Recovery: &r.s.cfg.Recovery}, nil
}

// needsEnd says whether a read depends on where the log ends, which only the leader knows.
func needsEnd(req *multiraftv1.ReadRequest, high raftcore.Offset) bool {
	switch from := req.GetFrom().(type) {
	case *multiraftv1.ReadRequest_TimestampMs:
		return true // the first record since then may not be here yet
	case *multiraftv1.ReadRequest_Position:
		if from.Position == multiraftv1.Position_POSITION_END {
			return true
		}
	case *multiraftv1.ReadRequest_Offset:
		if errors.Is(partition.CheckOffset(raftcore.Offset(from.Offset), 0, high, partition.Unconfirmed), partition.ErrUnconfirmed) {
			return true
		}
	}
	if req.ToOffset != nil {
		return raftcore.Offset(req.GetToOffset()) > high
	}
	// Of one who follows from the start too: a replica that was away may have what retention has dropped since, and
	// lack what comes after it; one that is still being filled has nothing, whatever there is.
	_, offset := req.GetFrom().(*multiraftv1.ReadRequest_Offset)
	return !req.GetFollow() || !offset || high == 0
}

func (r *reading) position(req *multiraftv1.ReadRequest, local, end bounds) (raftcore.Offset, error) {
	switch from := req.GetFrom().(type) {
	case *multiraftv1.ReadRequest_Offset:
		o := raftcore.Offset(from.Offset)
		return o, partition.CheckOffset(o, local.start, local.high, end.high) // needsEnd has had end confirmed if it matters
	case *multiraftv1.ReadRequest_TimestampMs:
		if err := r.awaitReadable(end.high - 1); err != nil {
			return 0, err
		}
		return r.offsetAt(from.TimestampMs)
	case *multiraftv1.ReadRequest_Position:
		if from.Position == multiraftv1.Position_POSITION_END {
			return end.high, nil
		}
	}
	return max(local.start, end.start), nil // what a snapshot brings begins where the leader's log does
}

func (r *reading) run() error {
	room := int64(max(r.bytesMax, r.s.cfg.BatchBytesMax)) // a batch is read whatever its size
	for r.end < 0 || r.next < r.end {
		if err := r.awaitQuota(); err != nil {
			return err
		}
		if err := mayTopic(r.ctx, r.s.deps, acl.Read, r.topic.GetTopicId()); err != nil { // it may have been taken back since
			return err
		}
		r.noteMember()
		if err := r.out.Reserve(r.ctx, room); err != nil {
			return err
		}
		chunk, err := r.chunk()
		if err == nil && !r.inflates {
			err = r.inflate(&chunk.Chunk, room)
		}
		if err != nil {
			return err
		}
		r.settle(BatchBytes(chunk.Batches))
		if len(chunk.Batches) == 0 {
			r.out.Give(room)
			if err := r.out.Flush(); err != nil {
				return err
			}
			if err := r.awaitReadable(r.next); err != nil {
				return err
			}
			continue
		}
		r.next = chunk.Next
		resp := &multiraftv1.ReadResponse{Batches: chunk.Batches, NextOffset: int64(chunk.Next), HighWatermark: int64(chunk.HighWatermark),
			LogStart: int64(chunk.LogStart), EndOffset: int64(r.end)}
		if err := r.out.Send(resp, &chunk.Memory, room); err != nil {
			return err
		}
	}
	return r.out.Flush() // what this call holds ends with it
}

func (r *reading) linearizable() (bounds, error) {
	ctx, cancel := context.WithTimeout(r.ctx, unaryTimeout)
	defer cancel()
	return r.s.linearizable(ctx, r.h.Group, r.topic, r.partition)
}

// awaitQuota waits until the quota of who reads has room for as much as was read the last time. What was sent before is out by then.
func (r *reading) awaitQuota() error {
	wait, err := r.s.cfg.Quotas.Take(r.ctx, access.Reads, r.expected, readWaitMax)
	if err != nil || wait == 0 {
		return err
	}
	if err = r.out.Flush(); err == nil {
		err = r.s.calls.Sleep(r.ctx, wait)
	}
	if err != nil {
		r.settle(0)
	}
	return err
}

// settle has what was read count, in place of what was expected.
func (r *reading) settle(bytes int64) {
	r.s.cfg.Quotas.Correct(r.ctx, access.Reads, int(bytes)-r.expected)
	r.expected = int(bytes)
}

// inflate unpacks the compressed batches of a chunk, for readers that have not said that they can. What there is no room for then is read again.
func (r *reading) inflate(c *partition.Chunk, room int64) error {
	for i, b := range c.Batches {
		info, err := recordbatch.ParseHeader(b)
		if err != nil {
			return errors.Join(partition.ErrCorrupt, err)
		}
		if info.Compression != 0 {
			if b, err = inflate(b); err != nil {
				return errors.Join(partition.ErrCorrupt, err)
			}
		}
		if room -= int64(len(b)); room < 0 && i > 0 {
			c.Batches, c.Next = c.Batches[:i], raftcore.Offset(info.BaseOffset)
			return nil
		}
		c.Batches[i] = b
	}
	return nil
}

// noteMember takes note of a member of a group that reads by LogService, and has taken what is before r.next but for what is on its way.
func (r *reading) noteMember() {
	if r.member != "" {
		lag.RecordFetch(r.h, r.s.cfg.Tracer, lag.Fetcher{Member: r.member}, r.next)
	}
}

// BatchBytes returns the total size of batches.
func BatchBytes(batches [][]byte) (n int64) {
	for _, b := range batches {
		n += int64(len(b))
	}
	return n
}

// linearizable asks the leader of a partition for its bounds, wherever it is.
func (s *Reader) linearizable(ctx context.Context, g raftcore.GroupID, topic *metav1.Topic, partition uint32) (bounds, error) {
	return routeToLeader(ctx, s.routes, g,
		func(ctx context.Context, _ *dispatch.Hosted) (bounds, error) {
			all, err := s.proposer.readEnds(ctx, false, g)
			if err != nil {
				return bounds{}, err
			}
			return all[0], nil
		},
		func(o Origin, n raftcore.NodeID) (bounds, error) {
			resp, err := forward[multiraftv1.DescribeResponse](ctx, s.routes, o, n, lostHarmless, &multiraftv1.DescribeRequest{
				Topic: &multiraftv1.DescribeRequest_TopicId{TopicId: topic.GetTopicId()}, Linearizable: true, Partitions: []uint32{partition}})
			if err != nil {
				return bounds{}, err
			}
			if len(resp.GetPartitions()) != 1 {
				return bounds{}, reason.Errorf(reason.NoLeader, "unexpected response: the leader of Raft group %d returned offsets for %d partitions, but the request was for one partition", g, len(resp.GetPartitions()))
			}
			p := resp.GetPartitions()[0]
			return bounds{raftcore.Offset(p.GetLogStart()), raftcore.Offset(p.GetHighWatermark()), p.GetTerm(), nil}, nil
		})
}

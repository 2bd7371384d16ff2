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
	"github.com/multiraftd/multiraftd/router/broker/lag"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/broker/sectioncache"
	"github.com/multiraftd/multiraftd/router/broker/traffic"
	"github.com/multiraftd/multiraftd/router/dispatch"
	"github.com/multiraftd/multiraftd/router/outgoing"
	"github.com/multiraftd/multiraftd/router/reason"
)

const (
	ReadBytesDefault = 1 << 20 // bytes of batches per read response, unless the client sets a size
	readBytesMax     = 8 << 20
	// readQuotaWaitMax is the longest that a Read waits for its user's quota. Reads may wait longer
	// than appends: a failed read is expensive to restart, and a waiting read does not delay any
	// acknowledgment.
	readQuotaWaitMax = 30 * time.Second
)

// ReadSink receives the responses of a streaming read, and tracks the memory that those responses
// use.
type ReadSink interface {
	// Reserve waits for buffer space for a response of n bytes. Give releases reserved space that
	// was not used. Space for a large entry is given back whole.
	Reserve(ctx context.Context, n int64) error
	Give(n int64)
	// Send sends a response, and then releases batchMemory, the pooled memory that holds its
	// batches. reservedBytes is the buffer space that the caller reserved for the response.
	Send(resp *multiraftv1.ReadResponse, batchMemory *outgoing.Memory, reservedBytes int64) error
	// Flush waits until the client has received all responses that still occupy buffer space.
	Flush() error
	// Relay forwards the read to node n and copies that node's responses to the client.
	Relay(ctx context.Context, n raftcore.NodeID, o request.Origin, req *multiraftv1.ReadRequest) error
}

// Read streams the committed records of one partition to out. The caller must have registered the
// request with Broker.CallTracker.BeginReadCall.
func (s *Reader) Read(ctx context.Context, req *multiraftv1.ReadRequest, out ReadSink) error {
	if err := cmp.Or(validateReadRequest(req),
		request.AuthorizeTopic(ctx, s.deps, acl.Read, req.GetTopicId())); err != nil {
		return err
	}

	t := s.deps.Backend.Table()
	g, err := request.RaftGroupOf(t, req.GetTopicId(), req.GetPartition())
	if err != nil {
		return err
	}

	topic, _ := t.Meta.Topic(req.GetTopicId())
	h, ok := t.Replica(g)
	var st *actors.Status
	if ok {
		st = h.Status.Load()
	}
	if st == nil || st.Failure != "" {
		return s.relayRead(ctx, t, g, st, req, out)
	}

	r := &readCursor{
		reader:                   s,
		ctx:                      ctx,
		replica:                  h,
		topic:                    topic,
		partition:                req.GetPartition(),
		sink:                     out,
		chunkBytesMax:            min(cmp.Or(int(req.GetMaxBytes()), ReadBytesDefault), readBytesMax),
		acceptsCompressedBatches: req.GetTakesCompressed(),
		acceptsLogAppendTime:     req.GetTakesLogAppendTime(),
		acceptsOffsetGaps:        req.GetTakesGaps(),
		wantsAppendTimes:         req.GetLogTimes(),
		memberID:                 req.GetMemberId(),
		throttling:               new(lag.Throttling),
		isReadCommitted:          !req.GetUncommitted(),
	}

	r.clientRack, r.redirectNotBefore =
		req.GetRack(), time.Now().Add(time.Duration(req.GetRedirectAfterMs())*time.Millisecond)
	first, err := r.resolveOffsetRange(req)
	if err != nil {
		return err
	}
	if err := r.sink.Send(first, nil, 0); err != nil {
		return err
	}
	return r.streamChunks()
}

func validateReadRequest(req *multiraftv1.ReadRequest) error {
	switch from := req.GetFrom().(type) {
	case *multiraftv1.ReadRequest_Offset:
		if from.Offset < 0 {
			return reason.InvalidField("offset", "%d is negative", from.Offset)
		}
	case *multiraftv1.ReadRequest_Position:
		if p := from.Position; p != multiraftv1.Position_POSITION_START && p != multiraftv1.Position_POSITION_END {
			return reason.InvalidField("position",
				"the read request's position must be POSITION_START or POSITION_END, not %v", p)
		}
	case *multiraftv1.ReadRequest_TimestampMs:
	default:
		return reason.InvalidField("from",
			"the read request has no starting point; set the offset, position or timestamp_ms field")
	}

	if req.ToOffset == nil {
		return nil
	}
	if req.GetFollow() {
		return reason.InvalidField("to_offset",
			"a read request cannot both stop at an offset (to_offset) and keep waiting for new records (follow)")
	}
	if req.GetToOffset() < 0 {
		return reason.InvalidField("to_offset", "%d is negative", req.GetToOffset())
	}
	return nil
}

// relayRead relays a read to another node that has a replica of the partition.
func (s *Reader) relayRead(
	ctx context.Context,
	t *dispatch.Table,
	g raftcore.GroupID,
	st *actors.Status,
	req *multiraftv1.ReadRequest,
	out ReadSink,
) error {
	o := request.OriginFromContext(ctx)
	otherwise := reason.Errorf(reason.NotLeader, "Raft group %d has no replica on node %d", g, s.deps.Backend.Node())
	if st != nil {
		otherwise = reason.Errorf(reason.ReplicaFailed, "the replica of Raft group %d on node %d has failed: %s",
			g, s.deps.Backend.Node(), st.Failure)
	}

	r, err := s.deps.Routes.RouteToOtherReplica(t, g, o, otherwise)
	if err != nil {
		return err
	}

	req = proto.CloneOf(req)
	// Limit the response size. This node receives each relayed response into memory before it can
	// reserve buffer space for that response.
	req.MaxBytes = min(cmp.Or(req.GetMaxBytes(), ReadBytesDefault), ReadBytesDefault)
	return out.Relay(ctx, r.RemoteNode, o, req)
}

// resolveOffsetRange determines the start and end offsets of a read and returns the first response.
// It queries the leader if the local offsets may be too stale (see needsLeaderLogBounds), or if the
// topic is compacted.
func (r *readCursor) resolveOffsetRange(req *multiraftv1.ReadRequest) (*multiraftv1.ReadResponse, error) {
	local, err := r.localLogBounds()
	if err != nil {
		return nil, err
	}

	req, err = r.rewindAfterDisasterRecovery(req, local.LogStart)
	if err != nil {
		return nil, err
	}

	end := local
	if needsLeaderLogBounds(req, r.readableEndOffset(local)) || r.topic.GetConfig().GetCompacting() ||
		local.CompactedUpToOffset > 0 {
		end, err = r.fetchLeaderLogBounds()
		if err != nil {
			return nil, err
		}
	}

	if !partition.IsCompactionCaughtUp(local.CompactedUpToOffset, end.CompactedUpToOffset) {
		local, err = r.awaitCompactionCatchUp(end.CompactedUpToOffset)
		if err != nil {
			return nil, err
		}
	}

	r.extendsEndAfterCompaction = r.acceptsOffsetGaps && !req.GetFollow() &&
		(req.ToOffset == nil || req.GetEndMayMove())
	r.highWatermarkAtStart = max(local.HighWatermark, end.HighWatermark)
	r.lastStableOffsetAtStart = max(local.LastStableOffset, end.LastStableOffset)
	r.nextOffset, err = r.resolveStartOffset(req, local, end)
	if err != nil {
		return nil, r.addRecoveryDetails(req, err)
	}

	localEnd := r.readableEndOffset(local)
	latestEnd := r.readableEndOffset(end)
	if !r.acceptsOffsetGaps {
		// Only older clients do not accept offset gaps, and they assume that a read ends at the
		// high watermark. They would mistake a stop at the last stable offset for the end of the
		// log. So read up to the high watermark, and let the read fail if it reaches an open
		// transaction.
		localEnd = local.HighWatermark
		latestEnd = end.HighWatermark
	}

	r.endOffset = latestEnd
	switch {
	case req.GetFollow():
		r.endOffset = -1
	case req.ToOffset != nil:
		r.endOffset = min(raftcore.Offset(req.GetToOffset()), max(localEnd, latestEnd))
	}

	if r.endOffset >= 0 {
		if _, byTime := req.GetFrom().(*multiraftv1.ReadRequest_TimestampMs); byTime {
			r.nextOffset = min(r.nextOffset, r.endOffset)
		}
	}

	return &multiraftv1.ReadResponse{
		NextOffset:    int64(r.nextOffset),
		HighWatermark: int64(r.highWatermarkAtStart),
		LogStart:      int64(local.LogStart),
		EndOffset:     int64(r.endOffset),
		Recovery:      &r.reader.deps.Config.DisasterRecoveryNumber,
	}, nil
}

// readableEndOffset returns the offset at which the read ends: b's last stable offset for a read of
// committed records only, and otherwise b's high watermark.
func (r *readCursor) readableEndOffset(b request.LogBounds) raftcore.Offset {
	if r.isReadCommitted {
		return b.LastStableOffset
	}
	return b.HighWatermark
}

// needsLeaderLogBounds reports whether a read needs the log start or end offset from the partition
// leader, because the local replica's offsets may be stale. localEnd is the offset up to which the
// local replica can serve this read.
func needsLeaderLogBounds(req *multiraftv1.ReadRequest, localEnd raftcore.Offset) bool {
	switch from := req.GetFrom().(type) {
	case *multiraftv1.ReadRequest_TimestampMs:
		return true // the local replica may not have the first matching record yet
	case *multiraftv1.ReadRequest_Position:
		if from.Position == multiraftv1.Position_POSITION_END {
			return true
		}
	case *multiraftv1.ReadRequest_Offset:
		if errors.Is(partition.CheckFetchOffset(raftcore.Offset(from.Offset), 0, localEnd,
			partition.UnconfirmedHighWatermark), partition.ErrOffsetUnconfirmed) {
			return true
		}
	}

	if req.ToOffset != nil {
		return raftcore.Offset(req.GetToOffset()) > localEnd
	}

	// Ask the leader, unless the read tails a non-empty replica from an explicit offset. The local
	// offsets can mislead: a replica that was offline may have a stale log start offset, and a new
	// replica looks empty until it has received its data.
	_, offset := req.GetFrom().(*multiraftv1.ReadRequest_Offset)
	return !req.GetFollow() || !offset || localEnd == 0
}

func (r *readCursor) resolveStartOffset(
	req *multiraftv1.ReadRequest, local, latest request.LogBounds,
) (raftcore.Offset, error) {
	switch from := req.GetFrom().(type) {
	case *multiraftv1.ReadRequest_Offset:
		o := raftcore.Offset(from.Offset)
		// To check an offset above the local high watermark, use latest.highWatermark. For such an
		// offset, the caller has already fetched that value from the leader.
		return o, partition.CheckFetchOffset(o, local.LogStart, local.HighWatermark, latest.HighWatermark)
	case *multiraftv1.ReadRequest_TimestampMs:
		if err := r.awaitReadable(latest.HighWatermark - 1); err != nil {
			return 0, err
		}
		return r.offsetForTimestamp(from.TimestampMs)
	case *multiraftv1.ReadRequest_Position:
		if from.Position == multiraftv1.Position_POSITION_END {
			return r.readableEndOffset(latest), nil
		}
	}

	// Start at the local or the leader's log start offset, whichever is higher. The local one alone
	// is not safe: a lagging replica may receive a snapshot during the read, which moves its log
	// start offset up to the leader's.
	return max(local.LogStart, latest.LogStart), nil
}

func (r *readCursor) streamChunks() error {
	for r.endOffset < 0 || r.nextOffset < r.endOffset {
		if resp := r.buildRedirect(); resp != nil {
			return r.sink.Send(resp, nil, 0)
		}
		if err := r.awaitReadQuota(); err != nil {
			return err
		}

		// Check the ACLs before every chunk, because the permission can be revoked during a read.
		if err := request.AuthorizeTopic(r.ctx, r.reader.deps, acl.Read, r.topic.GetTopicId()); err != nil {
			return err
		}

		r.recordFetchPosition()
		chunk, reserved, err := r.reserveAndReadChunk()
		if err != nil {
			return err
		}

		r.adjustQuotaCharge(TotalBatchBytes(chunk.Batches))
		if chunk.Next <= r.nextOffset {
			r.sink.Give(reserved)
			if err := r.sink.Flush(); err != nil {
				return err
			}
			if err := r.awaitOffset(r.nextOffset, r.isReadCommitted); err != nil {
				return err
			}
			continue
		}

		// A read that ends early fills a small part of its buffer. Free the rest for other calls.
		chunk.ReleaseIfMostlyUnused(chunk.Batches)
		resp := &multiraftv1.ReadResponse{
			Batches:       chunk.Batches,
			NextOffset:    int64(chunk.Next),
			HighWatermark: int64(chunk.HighWatermark),
			LogStart:      int64(chunk.LogStart),
			EndOffset:     int64(r.endOffset),
			Compaction:    compactionToAPI(chunk.Compaction),
		}

		if r.acceptsOffsetGaps {
			resp.FromOffset = new(int64(r.nextOffset))
		}

		r.nextOffset = chunk.Next
		r.countRackBytes(chunk.Batches)
		r.reader.countSent(traffic.ClientOf(r.ctx), &chunk)
		if err := r.sink.Send(resp, &chunk.Memory, reserved); err != nil {
			return err
		}
	}

	// Wait until the client has read the responses. Returning earlier would release their buffer
	// space while they still use memory.
	return r.sink.Flush()
}

// reserveAndReadChunk returns the next chunk in the client's format, and the buffer space that it has
// reserved. That is enough for one batch, which is returned whole even if it exceeds chunkBytesMax.
func (r *readCursor) reserveAndReadChunk() (chunk Records, reserved int64, err error) {
	reserved = int64(max(r.chunkBytesMax, r.reader.deps.Config.BatchBytesMax))
	var remoteDeadline time.Time
	for {
		if err := r.sink.Reserve(r.ctx, reserved); err != nil {
			return Records{}, 0, err
		}

		r.entryBytesMax = max(int(reserved), raftcore.OrdinaryEntryBytesMax)
		chunk, err = r.readChunk()
		if errors.As(err, new(*sectioncache.PendingError)) {
			r.sink.Give(reserved)
			flushErr := r.sink.Flush()
			remoteDeadline = cmp.Or(remoteDeadline, time.Now().Add(RemoteWaitMax))
			if flushErr != nil || !awaitRemoteSection(r.ctx, err, remoteDeadline) {
				return Records{}, 0, cmp.Or(flushErr, r.ctx.Err(), err)
			}
			continue
		}
		if err == nil && !r.acceptsOffsetGaps && chunk.UnreadEntryBytes == 0 {
			err = r.trimAtFirstOffsetGap(&chunk.Chunk)
		}
		if err == nil && (!r.acceptsCompressedBatches || !r.acceptsLogAppendTime) {
			err = r.convertBatchesForClient(&chunk.Chunk, reserved)
		}
		if err != nil || chunk.UnreadEntryBytes == 0 {
			return chunk, reserved, err
		}

		chunk.Release()
		r.sink.Give(reserved)
		reserved = int64(chunk.UnreadEntryBytes)
	}
}

func (r *readCursor) fetchLeaderLogBounds() (request.LogBounds, error) {
	ctx, cancel := context.WithTimeout(r.ctx, request.DefaultTimeout)
	defer cancel()
	return r.reader.fetchLeaderLogBounds(ctx, r.replica.Group, r.topic, r.partition)
}

// awaitReadQuota waits until the client's quotas allow another chunk of batches. It assumes that
// the chunk will be as large as the previous one. Pending responses are flushed before the wait.
func (r *readCursor) awaitReadQuota() error {
	wait, err := r.reader.deps.Config.Quotas.Take(r.ctx, access.Reads, r.prechargedQuotaBytes, readQuotaWaitMax)
	wait = max(wait, r.reader.deps.Usage.Delay(r.ctx))
	if err != nil || wait == 0 {
		return err
	}

	r.throttling.Record(time.Now(), wait)
	if err = r.sink.Flush(); err == nil {
		err = r.reader.deps.CallTracker.Sleep(r.ctx, wait)
	}
	if err != nil {
		r.adjustQuotaCharge(0)
	}
	return err
}

// adjustQuotaCharge replaces the estimated quota charge for a chunk with its actual size.
func (r *readCursor) adjustQuotaCharge(actualBytes int64) {
	r.reader.deps.Config.Quotas.Correct(r.ctx, access.Reads, int(actualBytes)-r.prechargedQuotaBytes)
	r.prechargedQuotaBytes = int(actualBytes)
}

// convertBatchesForClient converts the stored batches in c to a format that the client can read:
//   - If the client cannot decompress, it decompresses them.
//   - If the client does not support the timestamp type LogAppendTime, it changes the type to
//     CreateTime. This also decompresses the batch.
//
// Decompressed batches may no longer fit in reservedBytes. Those that do not fit are dropped from
// c, and the next chunk reads them again. If the first one does not fit, it sets c.UnreadEntryBytes.
func (r *readCursor) convertBatchesForClient(c *partition.Chunk, reservedBytes int64) error {
	for i, b := range c.Batches {
		info, err := recordbatch.ParseStoredHeader(b)
		if err != nil {
			return errors.Join(partition.ErrCorrupt, err)
		}
		if info.Compression != 0 && (!r.acceptsCompressedBatches || info.LogAppendTime && !r.acceptsLogAppendTime) {
			b, err = r.reader.codecs.decompress(r.ctx, b, recordbatch.InflateUpTo, r.entryBytesMax)
		}

		isTooLarge := errors.Is(err, recordbatch.ErrBatchTooLarge) && r.entryBytesMax < recordbatch.LargeBatchBytesMax
		if isTooLarge && i == 0 {
			c.UnreadEntryBytes = recordbatch.LargeBatchBytesMax
			return nil
		}
		if err == nil && info.LogAppendTime && !r.acceptsLogAppendTime {
			b, err = recordbatch.ToCreateTime(b)
		}
		if err != nil && !isTooLarge {
			return errors.Join(partition.ErrCorrupt, err)
		}

		reservedBytes -= int64(len(b))
		if isTooLarge || reservedBytes < 0 && i > 0 {
			c.Batches = c.Batches[:i]
			c.Next = raftcore.Offset(info.BaseOffset)
			return nil
		}
		c.Batches[i] = b
	}
	return nil
}

// recordFetchPosition records the read position of a gRPC consumer group member, for lag
// monitoring. The recorded position includes responses that the member has not received yet.
func (r *readCursor) recordFetchPosition() {
	if r.memberID != "" {
		fetcher := lag.Fetcher{Member: r.memberID, Throttling: r.throttling}
		lag.RecordFetch(r.replica, r.reader.deps.Config.Tracer, fetcher, nil, r.nextOffset)
	}
}

// TotalBatchBytes returns the total size of batches.
func TotalBatchBytes(batches [][]byte) (n int64) {
	for _, b := range batches {
		n += int64(len(b))
	}
	return n
}

// fetchLeaderLogBounds returns a partition's linearizable log bounds from its leader, which may be
// on another node.
func (s *Reader) fetchLeaderLogBounds(
	ctx context.Context, g raftcore.GroupID, topic *metav1.Topic, partition uint32,
) (request.LogBounds, error) {
	return request.RouteToLeaderWithRetry(ctx, s.deps.Routes, g,
		func(ctx context.Context, _ *dispatch.ReplicaHandle) (request.LogBounds, error) {
			all, err := s.deps.Proposer.LinearizableLogBounds(ctx, false, g)
			if err != nil {
				return request.LogBounds{}, err
			}
			return all[0], nil
		},
		func(o request.Origin, n raftcore.NodeID) (request.LogBounds, error) {
			resp, err := request.ForwardToNode[multiraftv1.DescribeResponse](ctx, s.deps.Routes, o, n,
				request.ConnLostSafeToRetry,
				&multiraftv1.DescribeRequest{
					Topic:        &multiraftv1.DescribeRequest_TopicId{TopicId: topic.GetTopicId()},
					Linearizable: true,
					Partitions:   []uint32{partition},
				})
			if err != nil {
				return request.LogBounds{}, err
			}

			if len(resp.GetPartitions()) != 1 {
				return request.LogBounds{}, reason.Errorf(reason.NoLeader,
					"unexpected response: the leader of Raft group %d returned offsets for %d partitions, "+
						"but the request was for one partition", g, len(resp.GetPartitions()))
			}

			p := resp.GetPartitions()[0]
			return request.LogBounds{
				LogStart:            raftcore.Offset(p.GetLogStart()),
				LastStableOffset:    raftcore.Offset(p.CommittedEnd()),
				HighWatermark:       raftcore.Offset(p.GetHighWatermark()),
				CompactedUpToOffset: raftcore.Offset(p.GetCleanEnd()),
				Term:                p.GetTerm(),
			}, nil
		})
}

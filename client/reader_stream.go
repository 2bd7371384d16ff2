package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/multiraftd/multiraftd/internal/async"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

// streamOpenTimeout limits the wait for the first response of a stream.
const streamOpenTimeout = rpcAttemptTimeout

// receiveResponse reads one response from the node, opening a stream if necessary. Call it in a
// loop, because it also returns nil after a retriable failure, without having received anything. If
// it returns an error, do not retry, but pass the error to the application.
func (r *Reader) receiveResponse(ctx context.Context) error {
	if r.stream == nil {
		return r.openStream(ctx)
	}

	stop := context.AfterFunc(ctx, r.cancel)
	resp, err := r.stream.Recv()
	stop()
	if err != nil {
		return r.handleError(ctx, err)
	}
	if resp.Redirect != nil {
		r.redirect.receivedRedirect = resp.Redirect
		return nil
	}

	r.consecutiveFailures = 0
	r.redirect.consecutiveRedirects = 0
	r.undecodedBatches = resp.GetBatches()
	r.logStartOffset = resp.GetLogStart()
	r.highWatermark = resp.GetHighWatermark()
	if resp.FromOffset == nil {
		return nil
	}

	if resp.GetFromOffset() > r.nextOffset {
		r.terminalErr = r.offsetGapError(resp.GetFromOffset())
		r.disconnect()
		return r.terminalErr
	}

	r.responseEndOffset = resp.GetNextOffset()
	r.compactionProgress = resp.GetCompaction()
	if r.endOffsetMayIncrease() {
		r.endOffset = max(r.endOffset, resp.GetEndOffset())
	}
	return nil
}

// endOffsetMayIncrease reports whether a node may extend the read past its end offset. A node does
// that on a compacted topic, so that the read misses no key. It is allowed for a read to the end of
// the partition. For a read to a fixed offset, it requires ReadConfig.EndMayMove.
func (r *Reader) endOffsetMayIncrease() bool {
	return !r.cfg.Follow && (r.cfg.To.kind != positionOffset || r.cfg.EndMayMove)
}

// remoteWaitMax is longer than a node waits for remote records before it ends the stream.
const remoteWaitMax = 15 * time.Second

// handleError closes the stream after err. It returns nil, usually after a backoff, if the read
// should be retried.
func (r *Reader) handleError(ctx context.Context, err error) error {
	wasOpen := r.stream != nil
	e := errorFromStatus(fmt.Sprintf("read %s/%d", r.topic, r.cfg.Partition), err)
	age := time.Since(r.streamOpenedAt)
	waitedInVain := e.Reason == ReplicaFailed && r.nextOffset < r.highWatermark && age < remoteWaitMax
	if wasOpen && age > streamOpenTimeout && !waitedInVain {
		r.consecutiveFailures = 0 // the stream worked for a while, so reset the backoff
	}

	redirect := r.redirect.receivedRedirect
	r.disconnect()
	if ctx.Err() != nil {
		return ctx.Err()
	}

	if r.handleRedirect(redirect, e, time.Now()) {
		return nil
	}

	if e.Reason == OffsetOutOfRange && r.startPosition.kind == positionStart && r.startOffsetKnown &&
		!r.hasReadRecords {
		// Retention deleted the first record before it was read. Look up the log start offset
		// again.
		r.startOffsetKnown = false
		return nil
	}

	if r.onRecordsSkipped != nil {
		if to, recovery, ok := e.recoveryDetails(); ok {
			r.terminalErr = r.handleRecoveryTruncation(to, &recovery)
		}
		if r.terminalErr != nil || r.skipToLogStart(e.logStartOffset()) {
			return r.terminalErr
		}
	}

	othersMayKnow := e.Reason == UnknownTopic || e.Reason == WrongCluster || e.addrLacksClientAPI()
	retry := e.retriable() || othersMayKnow && r.consecutiveFailures < unknownTopicTriesMax ||
		e.isAccessDenied() && r.consecutiveFailures < accessDeniedTriesMax
	if !errors.Is(err, io.EOF) && !retry {
		r.terminalErr = e
		return r.terminalErr
	}

	now := time.Now()
	// Waiting for a leader election must not count toward RetryTimeout. For a Client without a
	// rack, the replica keeps the stream open during that wait, and a long-lived stream resets the
	// failure count. For a Client with a rack, the replica ends the stream immediately, so restart
	// the timeout here.
	refusedToWait := wasOpen && r.client.rack != "" && (e.Reason == NoLeader || e.Reason == NotLeader)
	if r.consecutiveFailures == 0 || refusedToWait {
		r.failingSince = now
	}
	if r.cfg.RetryTimeout > 0 && now.Sub(r.failingSince) >= r.cfg.RetryTimeout {
		r.terminalErr = r.client.addressBook.withOutageDetails(e)
		return r.terminalErr
	}
	if e.Reason == "" || e.Reason == WrongCluster {
		r.client.addressBook.markFailed(r.addr, now, e)
		r.client.rpcClient.logOutage(e.Op, now)
	}

	r.leaderNodeID = 0 // forget the leader, so that the next stream can use any node
	if node, addr := e.leaderHint(); node != 0 {
		r.client.addressBook.setNodeAddr(node, addr)
		r.leaderNodeID = node
	}

	r.consecutiveFailures++
	async.Sleep(ctx, backoffDelay(r.consecutiveFailures-1, e.retryDelay(r.consecutiveFailures-1)))
	return ctx.Err()
}

// skipToLogStart moves the Reader forward to the partition's log start offset, past deleted
// records. It returns false if the Reader is already at or past that offset.
func (r *Reader) skipToLogStart(logStart int64) bool {
	next := r.nextOffset
	if !r.startOffsetKnown {
		next = r.startPosition.value
	}
	if !r.startOffsetKnown && r.startPosition.kind != positionOffset || logStart <= next {
		return false
	}

	r.onRecordsSkipped(next, logStart)
	r.nextOffset = logStart
	r.startPosition = Offset(logStart)
	return true
}

// openStream opens a Read stream at the next offset and receives its first response, which holds
// the partition's offset range.
func (r *Reader) openStream(ctx context.Context) error {
	r.addr = r.redirect.targetReplica.GetClientAddr()
	if r.addr == "" {
		r.addr = r.client.addressBook.addrsToTry(r.leaderNodeID, time.Now())[0]
	}

	conn, err := r.client.rpcClient.getOrCreateConn(r.addr)
	if err != nil {
		r.terminalErr = err
		return err
	}

	// The stream outlives this call, so detach it from ctx. Reader.disconnect cancels the stream.
	sctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	r.cancel = cancel
	stop := context.AfterFunc(ctx, cancel)
	timer := time.AfterFunc(streamOpenTimeout, cancel)
	defer stop()
	defer timer.Stop()

	rpc, err := multiraftv1.NewLogServiceClient(conn).Read(sctx, r.buildReadRequest())
	if err != nil {
		return r.handleError(ctx, err)
	}

	first, err := rpc.Recv()
	if err != nil {
		return r.handleError(ctx, err)
	}
	if r.client.rack != "" {
		r.client.nodeProber.watchStream(rpc.Context(), conn, cancel)
	}

	r.client.addressBook.markHealthy(r.addr)
	r.client.rpcClient.logOutage("", time.Now())
	r.stream = rpc
	r.streamOpenedAt = time.Now()
	r.terminalErr = r.handleRecoveryTruncation(first.GetNextOffset(), first.Recovery)
	if r.terminalErr != nil {
		r.disconnect()
		return r.terminalErr
	}

	r.applyFirstResponse(first)
	return nil
}

// handleRecoveryTruncation takes the offset at which a node starts the read, and the node's recovery
// number, which may be nil. A start before the requested offset means that a disaster recovery has
// truncated the partition. With ReadConfig.Follow, the Reader continues at the earlier offset.
// Otherwise the result is ErrLogRewound.
func (r *Reader) handleRecoveryTruncation(to int64, recovery *uint64) error {
	requested := r.buildReadRequest().GetOffset()
	if to < requested && !r.cfg.Follow {
		return fmt.Errorf(
			"read %s/%d at offset %d: %w: records already read from offset %d onward may have "+
				"been lost or replaced", r.topic, r.cfg.Partition, requested, ErrLogRewound, to)
	}

	if to < requested {
		r.client.cfg.Logger.Warn("multiraftd: a disaster recovery of the cluster truncated the partition; "+
			"reading continues at an earlier offset",
			"topic", r.topic, "partition", r.cfg.Partition, "from", requested, "to", to)
		r.nextOffset = to
		r.startPosition = Offset(to)
		if r.onOffsetRewound != nil {
			r.onOffsetRewound(to)
		}
	}

	if recovery != nil {
		r.disasterRecoveryNumber = recovery
	}
	return nil
}

func (r *Reader) buildReadRequest() *multiraftv1.ReadRequest {
	req := &multiraftv1.ReadRequest{
		TopicId:            r.topicID,
		Partition:          r.cfg.Partition,
		Follow:             r.cfg.Follow,
		MaxBytes:           r.cfg.ResponseBytes,
		TakesCompressed:    true,
		TakesLogAppendTime: true,
		TakesGaps:          true,
		LogTimes:           r.cfg.LogTimes,
		MemberId:           r.cfg.memberID,
		Recovery:           r.disasterRecoveryNumber,
		Uncommitted:        r.cfg.Uncommitted,
	}

	req.Rack, req.RedirectAfterMs = r.client.rack, r.redirect.remainingBackoffMillis(time.Now())
	switch r.startPosition.kind {
	case positionOffset:
		req.From = &multiraftv1.ReadRequest_Offset{Offset: r.startPosition.value}
	case positionTime:
		req.From = &multiraftv1.ReadRequest_TimestampMs{TimestampMs: r.startPosition.value}
	case positionEnd:
		req.From = &multiraftv1.ReadRequest_Position{Position: multiraftv1.Position_POSITION_END}
	default:
		req.From = &multiraftv1.ReadRequest_Position{Position: multiraftv1.Position_POSITION_START}
	}

	if r.startOffsetKnown {
		req.From = &multiraftv1.ReadRequest_Offset{Offset: r.nextOffset}
	}

	if to := r.cfg.To; !r.cfg.Follow && (r.endOffset >= 0 || to.kind == positionOffset) {
		end := to.value
		if r.endOffset >= 0 {
			end = r.endOffset // when reconnecting, stop at the same offset as the original stream
		}
		req.ToOffset, req.EndMayMove = &end, r.endOffsetMayIncrease()
	}

	return req
}

// applyFirstResponse processes the first response of a stream. Only the first stream sets the start
// and end offsets, so reconnecting does not extend the read to newer records.
func (r *Reader) applyFirstResponse(first *multiraftv1.ReadResponse) {
	r.logStartOffset = first.GetLogStart()
	r.highWatermark = first.GetHighWatermark()
	r.undecodedBatches = first.GetBatches()
	if r.startOffsetKnown {
		return
	}

	r.startOffsetKnown = true
	r.startOffset = first.GetNextOffset()
	r.nextOffset = first.GetNextOffset()
	if !r.cfg.Follow {
		r.endOffset = first.GetEndOffset()
	}
}

func (r *Reader) disconnect() {
	r.cancel()
	r.stream = nil
	r.undecodedBatches = nil
	r.responseEndOffset = 0
	r.redirect.receivedRedirect = nil
}

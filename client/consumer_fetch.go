package client

import (
	"context"
	"errors"

	"google.golang.org/grpc"

	"github.com/multiraftd/multiraftd/internal/async"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
)

// Limits on the data that a Consumer prefetches.
const (
	// prefetchBytesMax limits the prefetched data of all partitions together. Regardless of this
	// limit, each partition can prefetch one batch.
	prefetchBytesMax       = 64 << 20
	fetchBytesMin          = 64 << 10 // lowest value for the size limit of one read response
	fetchBytesMax          = 1 << 20  // highest value for the size limit of one read response
	fetchStreamWindowBytes = 64 << 10 // flow-control window per partition; gRPC's minimum
)

// fetcher reads the partitions of a Consumer. Each partition has a goroutine that holds one
// response at a time. Batches stay compressed until the Consumer takes them, so only one batch is
// decompressed at a time.
type fetcher struct {
	client     *Client
	batches    chan fetchResult
	assignment *consumerAssignment
	// onStartOffsetKnown, if set, is called once the offset at which a partition's read starts is
	// known. The fetcher passes no batch of that partition to the Consumer until the call returns.
	onStartOffsetKnown func(context.Context, *assignedPartition) error
}

// errOffsetGapSkipped reports that a Reader has moved past offsets without records, and has no
// batch to return yet.
var errOffsetGapSkipped = errors.New("skipped offsets without records")

// fetchResult is a result that the fetcher passes to the Consumer. It is one of:
//
//   - A record batch of a partition, if batch is set.
//   - The error that ended the partition's fetch, if err is set.
//   - A gap, if both are nil: the offsets between the previous batch and firstOffset have no
//     records.
type fetchResult struct {
	partition *assignedPartition
	batch     []byte
	// firstOffset is the offset of the first record to return to the application. If err is io.EOF,
	// it is the offset at which the read ended.
	firstOffset int64
	endOffset   int64 // offset at which to stop, exclusive; -1 means no limit
	err         error
}

// run reads partition s and sends its batches to f.batches until ctx ends or the read fails. leader
// is the ID of the node to try first.
func (f *fetcher) run(ctx context.Context, s *assignedPartition, cfg ReadConfig, leader uint64) {
	r := &Reader{
		client:            f.client,
		cfg:               cfg,
		topic:             s.topic,
		topicID:           s.topicID,
		leaderNodeID:      leader,
		startPosition:     cfg.From,
		endOffset:         -1,
		reportsOffsetGaps: true,
		cancel:            func() {},
	}
	defer r.disconnect()

	r.onOffsetRewound = func(to int64) { f.assignment.rewindProcessedOffset(s, to) }
	r.SkipTruncated(func(first, next int64) {
		f.client.cfg.Logger.Warn("multiraftd: retention deleted records before the consumer group read them",
			"topic", s.topic, "partition", s.partition, "from", first, "before", next)
	})

	for {
		c := f.fetchNextBatch(ctx, s, r)
		if errors.Is(c.err, UnknownTopic) || errors.Is(c.err, UnknownPartition) {
			// Either the node does not know the partition yet, or the topic was deleted and the
			// coordinator will revoke the partition. Retry in both cases.
			r.terminalErr = nil
			async.Sleep(ctx, retryDelayMax)
			c.err = ctx.Err()
			if c.err == nil {
				continue
			}
		}

		if ctx.Err() != nil {
			return
		}

		select {
		case f.batches <- c:
		case <-ctx.Done():
			return
		}

		if c.err != nil {
			return
		}
	}
}

func (f *fetcher) fetchNextBatch(ctx context.Context, s *assignedPartition, r *Reader) fetchResult {
	c := fetchResult{partition: s}
	if !r.startOffsetKnown {
		c.err = r.awaitStartOffset(ctx)
		if c.err != nil {
			return c
		}

		f.assignment.setStartOffset(s, r.nextOffset)
		if f.onStartOffsetKnown != nil {
			c.err = f.onStartOffsetKnown(ctx, s)
			if c.err != nil {
				return c
			}
		}
	}

	c.batch, c.firstOffset, c.err = r.nextRawBatch(ctx)
	c.endOffset = r.endOffset
	if c.err != nil {
		c.firstOffset = min(r.nextOffset, r.endOffset)
	}
	return c
}

// awaitStartOffset waits until the start position has been resolved to an offset.
func (r *Reader) awaitStartOffset(ctx context.Context) error {
	for !r.startOffsetKnown && r.terminalErr == nil {
		if err := r.receiveResponse(ctx); err != nil {
			return err
		}
	}
	return r.terminalErr
}

// nextRawBatch returns the next batch without decompressing it. firstOffset is the offset of the
// batch's first unread record.
//
// A read response can end with offsets that have no records, for example because they hold a
// transaction marker. nextRawBatch reports such a gap with a nil batch, and firstOffset is then the
// offset after the gap.
func (r *Reader) nextRawBatch(ctx context.Context) (batch []byte, firstOffset int64, err error) {
	err = r.forEachBatchUntil(ctx, func(b []byte) (taken bool, err error) {
		batch, firstOffset = b, r.nextOffset
		return r.advancePastBatch(b)
	})
	if errors.Is(err, errOffsetGapSkipped) {
		return nil, r.nextOffset, nil
	}
	return batch, firstOffset, err
}

// decodeRecords decodes the batch and returns the records in the range [firstOffset, endOffset).
func (c *fetchResult) decodeRecords() ([]Record, error) {
	plain, err := decompress(c.batch)
	if err != nil {
		return nil, err
	}

	all, err := recordbatch.Decode(plain)
	if err != nil {
		return nil, err
	}

	for len(all) > 0 && all[0].Offset < c.firstOffset {
		all = all[1:]
	}

	for n := len(all); c.endOffset >= 0 && n > 0 && all[n-1].Offset >= c.endOffset; n-- {
		all = all[:n-1]
	}
	return all, nil
}

// newFetchClient returns a separate Client for the read streams of a Consumer, which has one stream
// per partition. The new Client differs from c in two ways:
//
//   - Its gRPC flow-control window is small, so that a stalled stream buffers little data.
//   - It has its own connections. A node may close a connection with stalled streams to free
//     memory, and that must not affect other calls.
func (c *Client) newFetchClient() *Client {
	cfg := c.cfg
	cfg.DialOptions = append(append([]grpc.DialOption{}, cfg.DialOptions...),
		grpc.WithStaticStreamWindowSize(fetchStreamWindowBytes))
	fetchClient := newClient(cfg, c.addressBook, c.rpcClient.clusterBinding)
	fetchClient.rack = c.rack
	return fetchClient
}

package cost

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	fetchResponseBytesMax = 50 << 20 // the Java consumer's default
	noSessionEpoch        = -1
)

// ReadOptions selects how a reader fetches and checks batches. A reader always checks their offsets.
type ReadOptions struct {
	ReadCommitted bool
	AllowGaps     bool // for compacted records, and for aborted ones, which multiraftd omits
	CheckCRC      bool
}

// checkBatches checks that the batches in data continue at offset. It returns the offset after them, and
// their size. Like a Kafka client, it ignores a truncated batch at the end.
func (o ReadOptions) checkBatches(data []byte, offset int64) (next int64, bytes int, err error) {
	for len(data) >= headerEnd {
		size := lengthEnd + int(binary.BigEndian.Uint32(data[lengthStart:]))
		if size > len(data) {
			break
		}

		baseOffset := int64(binary.BigEndian.Uint64(data))
		switch {
		case size < headerEnd:
			return 0, 0, fmt.Errorf("the batch at offset %d has only %d bytes", baseOffset, size)
		case baseOffset < offset || baseOffset > offset && !o.AllowGaps:
			return 0, 0, fmt.Errorf("got offset %d, want %d", baseOffset, offset)
		case o.CheckCRC && binary.BigEndian.Uint32(data[crcStart:]) != crc32.Checksum(data[crcEnd:size], crcTable):
			return 0, 0, fmt.Errorf("the batch at offset %d has a wrong CRC", baseOffset)
		}

		offset = baseOffset + int64(binary.BigEndian.Uint32(data[lastOffsetDeltaStart:])) + 1
		bytes += size
		data = data[size:]
	}
	return offset, bytes, nil
}

// fetcher reads partitions of one topic over one connection, with the Java consumer's default limits.
type fetcher struct {
	conn    *kafkaConn
	leader  leader
	offsets map[int32]int64 // of the next record to read, by partition

	sessionID, sessionEpoch int32
	sessionOffsets          map[int32]int64 // the offsets that the leader has stored in the session
}

// newFetcher returns a fetcher without a fetch session. Its connection is closed when ctx is done.
func newFetcher(ctx context.Context, l leader) (*fetcher, error) {
	conn, err := dialKafka(ctx, l)
	if err != nil {
		return nil, err
	}
	return &fetcher{conn: conn, leader: l, offsets: map[int32]int64{}, sessionEpoch: noSessionEpoch}, nil
}

// openSession creates a fetch session at the end of the partitions.
func (f *fetcher) openSession() error {
	f.sessionEpoch, f.sessionOffsets = 0, map[int32]int64{}
	for _, p := range f.leader.partitions {
		f.offsets[p.index], f.sessionOffsets[p.index] = p.endOffset, -1
	}

	_, err := f.fetchInSession(0, ReadOptions{})
	return err
}

// fetchInSession sends an incremental fetch, and returns the size of the batches in the response.
func (f *fetcher) fetchInSession(waitMillis int32, o ReadOptions) (bytes int, err error) {
	var changed []int32
	for _, p := range f.leader.partitions {
		if f.sessionOffsets[p.index] != f.offsets[p.index] {
			f.sessionOffsets[p.index] = f.offsets[p.index]
			changed = append(changed, p.index)
		}
	}
	return f.fetch(changed, waitMillis, o)
}

// readAll reads the partitions from their start to their end, and returns the size of their batches.
func (f *fetcher) readAll(o ReadOptions) (total int, err error) {
	clear(f.offsets)
	for {
		var unread []int32
		for _, p := range f.leader.partitions {
			if f.offsets[p.index] > p.endOffset {
				return 0, fmt.Errorf("read %s up to offset %d, but its end is %d", p, f.offsets[p.index], p.endOffset)
			}
			if f.offsets[p.index] < p.endOffset {
				unread = append(unread, p.index)
			}
		}
		if len(unread) == 0 {
			return total, nil
		}

		bytes, err := f.fetch(unread, tailWaitMillis, o)
		if err != nil {
			return 0, err
		}
		if bytes == 0 {
			return 0, fmt.Errorf("the Fetch response of %s has no batch", f.leader.addr)
		}
		total += bytes
	}
}

// fetch sends a request that lists the partitions, and advances the offsets past the response's batches.
func (f *fetcher) fetch(partitions []int32, waitMillis int32, o ReadOptions) (total int, err error) {
	if err := f.conn.send(f.newRequest(partitions, waitMillis, o)); err != nil {
		return 0, fmt.Errorf("sending a Fetch request: %w", err)
	}

	resp := &kmsg.FetchResponse{Version: fetchVersion}
	if err := errors.Join(f.conn.receive(resp), kerr.ErrorForCode(resp.ErrorCode)); err != nil {
		return 0, fmt.Errorf("receiving a Fetch response: %w", err)
	}

	if f.sessionEpoch != noSessionEpoch {
		if resp.SessionID == 0 {
			return 0, fmt.Errorf("the server at %s did not create a fetch session", f.leader.addr)
		}
		f.sessionID, f.sessionEpoch = resp.SessionID, f.sessionEpoch+1
	}

	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			next, bytes, err := o.checkBatches(p.RecordBatches, f.offsets[p.Partition])
			if err := errors.Join(kerr.ErrorForCode(p.ErrorCode), err); err != nil {
				return 0, fmt.Errorf("fetching %s/%d: %w", t.Topic, p.Partition, err)
			}
			f.offsets[p.Partition] = next
			total += bytes
		}
	}
	return total, nil
}

func (f *fetcher) newRequest(partitions []int32, waitMillis int32, o ReadOptions) *kmsg.FetchRequest {
	req := kmsg.NewPtrFetchRequest()
	req.Version, req.MaxWaitMillis, req.MinBytes, req.MaxBytes = fetchVersion, waitMillis, 1, fetchResponseBytesMax
	req.SessionID, req.SessionEpoch = f.sessionID, f.sessionEpoch
	if o.ReadCommitted {
		req.IsolationLevel = 1
	}
	if len(partitions) == 0 {
		return req
	}

	topic := kmsg.FetchRequestTopic{Topic: f.leader.partitions[0].topic}
	for _, index := range partitions {
		p := kmsg.NewFetchRequestTopicPartition()
		p.Partition, p.FetchOffset, p.PartitionMaxBytes = index, f.offsets[index], fetchBytesMax
		topic.Partitions = append(topic.Partitions, p)
	}
	req.Topics = []kmsg.FetchRequestTopic{topic}
	return req
}

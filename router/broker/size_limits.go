package broker

import (
	"errors"
	"fmt"
	"math"

	"github.com/multiraftd/multiraftd/internal/topicsetting"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/router/broker/request"
	"github.com/multiraftd/multiraftd/router/reason"
	"github.com/multiraftd/multiraftd/router/settings"
)

// sizeLimits holds the limits on the batches of one topic.
type sizeLimits struct {
	recordbatch.Limits
	decompressedBytesMax int
	// limitingNode is the node whose memory keeps the limits below those of the format, or 0.
	limitingNode raftcore.NodeID
}

// sizeLimits returns the node's limits for a topic without max.message.bytes. As in Kafka, that setting
// limits the batch as it is stored, and replaces the limit on a record.
func (s *batchValidator) sizeLimits(rules *settings.AppendRules) sizeLimits {
	l := sizeLimits{decompressedBytesMax: recordbatch.InflatedBytesMax}
	l.RecordBytesMax, l.BatchBytesMax = s.cfg.RecordBytesMax, min(s.cfg.BatchBytesMax, rules.BatchBytesMax)
	if rules.BatchBytesMax == math.MaxInt || !s.allowsLargeBatches() {
		return l
	}

	// Other topics stay readable for clients that cannot decompress a large batch.
	if rules.BatchBytesMax > s.cfg.RecordBytesMax {
		l.decompressedBytesMax, l.limitingNode = s.cfg.LargestBatchBytes()
		l.BatchBytesMax = min(l.decompressedBytesMax, rules.BatchBytesMax)
	}
	if l.decompressedBytesMax == recordbatch.LargeBatchBytesMax {
		l.limitingNode = 0
	}

	l.RecordBytesMax = l.decompressedBytesMax
	return l
}

func (s *batchValidator) allowsLargeBatches() bool {
	return s.cfg.LargeBatchBytesMax > 0
}

// RecordBytesMax returns the size of the largest record that the topic accepts, assuming that the
// record has no headers and is alone in its batch.
func (s *batchValidator) RecordBytesMax(topic uint64) uint32 {
	rules := s.topicAppendSettings(topic)
	lim := s.sizeLimits(&rules)
	alone := recordbatch.HeaderBytes + (&recordbatch.Record{}).EncodedBytesMax()
	return uint32(max(1, min(lim.RecordBytesMax, lim.BatchBytesMax-alone)))
}

// CheckBatchSize returns the error of appending a batch of the given size, if that is too large.
// It lets the caller reject the batch without reading it.
func (d *Local) CheckBatchSize(topic uint64, bytes int) error {
	s := d.broker.Appender.validator
	rules := s.topicAppendSettings(topic)
	if bytes <= s.sizeLimits(&rules).BatchBytesMax {
		return nil
	}

	s.cfg.Counters.AppendsRefused[reason.BatchTooLarge].Add(1)
	return s.annotateSizeError(fmt.Errorf("%w: the batch has %d bytes", recordbatch.ErrBatchTooLarge, bytes), &rules)
}

// decompressedSizeError means that a batch is too large only after decompression.
type decompressedSizeError struct{ error }

func (e decompressedSizeError) Unwrap() error { return e.error }

// annotateSizeError converts err to a client error. If a size limit was exceeded, it adds that
// limit to the message.
func (s *batchValidator) annotateSizeError(err error, rules *settings.AppendRules) error {
	if err == nil {
		return nil
	}

	f := request.ClassifyError(err, s.backend.Table().Meta)
	lim := s.sizeLimits(rules)
	_, isDecompressed := errors.AsType[decompressedSizeError](err)
	switch {
	case f.Reason == reason.RecordTooLarge:
		f.Message += fmt.Sprintf("; this node accepts records of at most %d bytes (--record-bytes-max)",
			lim.RecordBytesMax) + s.adviceForLargerBatches()
	case f.Reason != reason.BatchTooLarge:
	case !isDecompressed && lim.BatchBytesMax == rules.BatchBytesMax && lim.BatchBytesMax < lim.decompressedBytesMax:
		f.Message += fmt.Sprintf("; the topic's %s limits batches to at most %d bytes (its default is %s)",
			topicsetting.MaxMessageBytes, lim.BatchBytesMax, settings.MessageMaxBytes)
	case lim.limitingNode != 0:
		f.Message += fmt.Sprintf("; node %d has memory only for batches of at most %d bytes: "+
			"give every node %d times the size of a batch as --memory",
			lim.limitingNode, lim.decompressedBytesMax, settings.MemoryPerBatchByte)
	case lim.decompressedBytesMax == recordbatch.LargeBatchBytesMax:
		f.Message += fmt.Sprintf("; no topic accepts batches of more than %d bytes", lim.decompressedBytesMax)
	case isDecompressed:
		f.Message += s.adviceForLargerBatches()
	default:
		f.Message += fmt.Sprintf("; this node accepts batches of at most %d bytes", lim.BatchBytesMax) +
			s.adviceForLargerBatches()
	}

	return f
}

func (s *batchValidator) adviceForLargerBatches() string {
	if !s.allowsLargeBatches() {
		return ""
	}
	return fmt.Sprintf("; to allow more, set the topic's %s above %d and above the size of the batch",
		topicsetting.MaxMessageBytes, s.cfg.RecordBytesMax)
}

package partition

import (
	"encoding/binary"

	"github.com/multiraftd/multiraftd/raftcore"
)

// BaseOffsetMax is the largest valid AppendOptions.BaseOffset.
const BaseOffsetMax = offsetMax / 2

// AppendOptions controls how a partition stores a record batch. Nodes set the options; the base
// offset and the leader epoch in the batch's own header have no effect.
//
// A new option needs a field and a flag in this file, and a raftcore.Feature that its proposer
// checks.
type AppendOptions struct {
	// KeepOffsets stores the batch at BaseOffset instead of at the end of the log. A restore from
	// backup uses this to copy a compacted partition with its original offsets.
	//
	// Any offsets between the end of the log and BaseOffset stay unused. The batch's records need not
	// have consecutive offsets. The option requires raftcore.FeatureCompaction.
	KeepOffsets bool

	// IsRetry marks the batch as a retry. EarliestOffset is the lowest offset at which an earlier
	// attempt could have been stored. The option is ignored with KeepOffsets, because the batch's
	// offsets then cannot be written twice.
	IsRetry bool

	// OldestUnacked marks the batch as its producer's oldest unacknowledged batch. If the partition
	// has no session (deduplication state) for the producer, the batch starts one, whatever its
	// sequence number. The option is ignored with KeepOffsets or IsRetry.
	//
	// The caller must be sure that the producer will not resend an earlier batch. Once this batch is
	// acknowledged, the producer assumes that all earlier batches are stored.
	OldestUnacked bool

	// LogAppendTime gives the records the append time as their timestamp (Kafka's LogAppendTime).
	// The option requires raftcore.FeatureLogAppendTime.
	LogAppendTime bool

	// IsConditional stores the batch only if the high watermark equals ExpectedOffset. An idempotent
	// retry is still reported as a duplicate.
	IsConditional bool

	BaseOffset     raftcore.Offset // only with KeepOffsets
	EarliestOffset raftcore.Offset // only with IsRetry
	ExpectedOffset raftcore.Offset // only with IsConditional

	// AppendTimeMillis is the Unix time at which the source of a restore or a mirror stored the batch,
	// or 0 (see partitionState.appendTimeFor). It requires KeepOffsets and
	// raftcore.FeatureCompleteCopies.
	AppendTimeMillis int64
}

// Encoded options are a uvarint of these flags, followed by the values of the options that are set,
// in the order of their flags.
const (
	flagKeepOffsets = 1 << iota
	flagIsRetry
	flagOldestUnacked
	flagLogAppendTime
	flagIsConditional
	flagHasAppendTime

	knownAppendFlags = 1<<iota - 1
)

const appendOptionsBytesMax = 5 * binary.MaxVarintLen64

func (o *AppendOptions) appendTo(dst []byte) []byte {
	flags := flagIf(o.KeepOffsets, flagKeepOffsets) |
		flagIf(o.IsRetry, flagIsRetry) |
		flagIf(o.OldestUnacked, flagOldestUnacked) |
		flagIf(o.LogAppendTime, flagLogAppendTime) |
		flagIf(o.IsConditional, flagIsConditional) |
		flagIf(o.AppendTimeMillis != 0, flagHasAppendTime)
	dst = binary.AppendUvarint(dst, flags)

	if o.KeepOffsets {
		dst = binary.AppendUvarint(dst, uint64(o.BaseOffset))
	}
	if o.IsRetry {
		dst = binary.AppendUvarint(dst, uint64(o.EarliestOffset))
	}
	if o.IsConditional {
		dst = binary.AppendUvarint(dst, uint64(o.ExpectedOffset))
	}
	if o.AppendTimeMillis != 0 {
		dst = binary.AppendUvarint(dst, uint64(o.AppendTimeMillis))
	}
	return dst
}

func flagIf(isSet bool, flag uint64) uint64 {
	if isSet {
		return flag
	}
	return 0
}

// readFrom decodes the options into a zero o.
func (o *AppendOptions) readFrom(f *varintFieldDecoder) {
	flags := f.uvarintAtMost(knownAppendFlags)
	o.KeepOffsets = flags&flagKeepOffsets != 0
	o.IsRetry = flags&flagIsRetry != 0
	o.OldestUnacked = flags&flagOldestUnacked != 0
	o.LogAppendTime = flags&flagLogAppendTime != 0
	o.IsConditional = flags&flagIsConditional != 0

	if o.KeepOffsets {
		o.BaseOffset = f.offset()
	}
	if o.IsRetry {
		o.EarliestOffset = f.offset()
	}
	if o.IsConditional {
		o.ExpectedOffset = f.offset()
	}
	if flags&flagHasAppendTime != 0 {
		o.AppendTimeMillis = f.readAppendTime()
	}
}

func (o *AppendOptions) hasValidBaseOffset() bool {
	return o.BaseOffset >= 0 && o.BaseOffset <= BaseOffsetMax
}

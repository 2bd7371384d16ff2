package share

import (
	"encoding/binary"
	"math"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/internal/varint"
)

func appendUvarints(dst []byte, values ...uint64) []byte {
	for _, v := range values {
		dst = binary.AppendUvarint(dst, v)
	}
	return dst
}

// decoder reads uvarints. After the first error it returns zeros.
type decoder struct {
	rest        []byte
	isMalformed bool
}

func (d *decoder) atMost(limit uint64) uint64 {
	v, n := varint.Uvarint(d.rest)
	if n <= 0 || v > limit {
		d.isMalformed = true
		d.rest = nil
		return 0
	}

	d.rest = d.rest[n:]
	return v
}

func (d *decoder) uint64() uint64 { return d.atMost(math.MaxUint64) }

func (d *decoder) int64() int64 { return int64(d.atMost(math.MaxInt64)) }

func (d *decoder) offset() raftcore.Offset { return raftcore.Offset(d.int64()) }

// spanFrom reads the length of a span.
func (d *decoder) spanFrom(first raftcore.Offset) Span {
	return Span{first, first + raftcore.Offset(d.atMost(uint64(math.MaxInt64-first)))}
}

func (d *decoder) isDone() bool { return !d.isMalformed && len(d.rest) == 0 }

// These flags share a number with the Cause.
const (
	causeMask     = 3
	scheduledFlag = 4
	failureFlag   = 8 // failedBy and the reason follow
)

func appendRangeState(dst []byte, r *Range) []byte {
	flags := uint64(r.Cause)
	if r.IsScheduled {
		flags |= scheduledFlag
	}

	dst = appendUvarints(dst, uint64(r.Attempts), uint64(r.RetryMillis))
	if r.failedBy == 0 && r.Reason == "" {
		return appendUvarints(dst, flags)
	}
	return append(appendUvarints(dst, flags|failureFlag, r.failedBy, uint64(len(r.Reason))), r.Reason...)
}

func (d *decoder) rangeState(r *Range) {
	r.Attempts = int(d.atMost(attemptsStoredMax))
	r.RetryMillis = d.int64()

	flags := d.atMost(causeMask | scheduledFlag | failureFlag)
	r.Cause = Cause(flags & causeMask)
	r.IsScheduled = flags&scheduledFlag != 0
	d.isMalformed = d.isMalformed || r.Cause > Exhausted
	if flags&failureFlag != 0 {
		r.failedBy = d.uint64()
		r.Reason = d.text(ReasonBytesMax)
	}
}

func (d *decoder) text(bytesMax uint64) string {
	n := d.atMost(bytesMax)
	if n > uint64(len(d.rest)) {
		*d = decoder{isMalformed: true}
		return ""
	}

	text := string(d.rest[:n])
	d.rest = d.rest[n:]
	return text
}

package backup

import (
	"encoding/binary"
	"errors"
	"math"
	"slices"
	"unicode/utf8"

	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
)

var errInvalidRanges = errors.New("the end offset or the unfinished ranges are invalid")

// encodeRanges writes four varints per range.
func encodeRanges(ranges []*multiraftv1.QueueRange) (b []byte) {
	var previousEnd int64
	for _, r := range ranges {
		b = binary.AppendUvarint(b, uint64(r.GetFirstOffset()-previousEnd))
		b = binary.AppendUvarint(b, uint64(r.GetEndOffset()-r.GetFirstOffset()))
		b = binary.AppendUvarint(b, uint64(r.GetAttempts()))
		b = binary.AppendUvarint(b, uint64(r.GetCause()))
		previousEnd = r.GetEndOffset()
	}
	return b
}

// encodeDetails writes a due time and a reason per range, unless no range has either. It omits the
// end of a backoff, so a restore ends that.
func encodeDetails(ranges []*multiraftv1.QueueRange) (b []byte) {
	hasDetails := func(r *multiraftv1.QueueRange) bool { return r.GetIsScheduled() || r.GetReason() != "" }
	if !slices.ContainsFunc(ranges, hasDetails) {
		return nil
	}

	for _, r := range ranges {
		var dueMillis int64
		if r.GetIsScheduled() {
			dueMillis = r.GetRetryMs()
		}

		b = binary.AppendUvarint(b, uint64(dueMillis))
		b = binary.AppendUvarint(b, uint64(len(r.GetReason())))
		b = append(b, r.GetReason()...)
	}
	return b
}

// decodeRanges calls visit for each range, in ascending order.
func (p *QueuePartition) decodeRanges(visit func(*multiraftv1.QueueRange)) error {
	ranges, details := rangeDecoder{rest: p.Ranges}, rangeDecoder{rest: p.Details}
	if p.End < 0 {
		return errInvalidRanges
	}

	for end := int64(0); len(ranges.rest) > 0; {
		first := end + ranges.atMost(p.End-end)
		end = first + ranges.atMost(p.End-first)
		r := &multiraftv1.QueueRange{FirstOffset: first, EndOffset: end}
		r.Attempts = uint32(ranges.atMost(math.MaxInt16))
		r.Cause = multiraftv1.DeadCause(ranges.atMost(int64(multiraftv1.DeadCause_DEAD_CAUSE_EXHAUSTED)))

		if len(p.Details) > 0 {
			r.RetryMs = details.atMost(math.MaxInt64)
			r.IsScheduled = r.GetRetryMs() > 0
			r.Reason = details.text()
		}

		if ranges.isMalformed || details.isMalformed || first == end {
			return errInvalidRanges
		}
		visit(r)
	}

	if len(details.rest) > 0 {
		return errInvalidRanges
	}
	return nil
}

type rangeDecoder struct {
	rest        []byte
	isMalformed bool
}

func (d *rangeDecoder) atMost(limit int64) int64 {
	value, n := binary.Uvarint(d.rest)
	if n <= 0 || value > uint64(limit) {
		d.isMalformed = true
		return 0
	}

	d.rest = d.rest[n:]
	return int64(value)
}

func (d *rangeDecoder) text() string {
	n := d.atMost(math.MaxInt16)
	if n > int64(len(d.rest)) || !utf8.Valid(d.rest[:n]) {
		d.isMalformed = true
		return ""
	}

	text := string(d.rest[:n])
	d.rest = d.rest[n:]
	return text
}

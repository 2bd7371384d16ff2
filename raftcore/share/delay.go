package share

import (
	"bytes"
	"strings"
	"time"

	"github.com/multiraftd/multiraftd/internal/queuecontrol"
	"github.com/multiraftd/multiraftd/internal/units"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/raftcore"
)

// DelayHeader is the record header that delays the first delivery.
const DelayHeader = queuecontrol.DelayHeader

const (
	// Due times are rounded up to a multiple of delayStepMillis, so that neighbors share a range.
	delayStepMillis    = 100
	delayValueBytesMax = 64
	// lookaheadBytes is how much a fetch reads past its offsets, while it finds only delayed records.
	lookaheadBytes = 256 << 10
)

// Delay is a span of records that are not due yet.
type Delay struct {
	Span
	DueMillis int64
}

// findDelays returns the due times of the records in an uncompressed batch that are not due yet.
func findDelays(batch []byte, nowMillis int64) (map[raftcore.Offset]int64, error) {
	if !bytes.Contains(batch, []byte(DelayHeader)) {
		return nil, nil
	}

	records, err := recordbatch.Decode(batch)
	delays := map[raftcore.Offset]int64{}
	for i := range records {
		if due := dueMillis(&records[i], nowMillis); due > nowMillis {
			delays[raftcore.Offset(records[i].Offset)] = (due + delayStepMillis - 1) / delayStepMillis * delayStepMillis
		}
	}
	return delays, err
}

// dueMillis returns 0 if the record's last DelayHeader is missing, malformed or beyond the limit.
func dueMillis(r *recordbatch.Record, nowMillis int64) (due int64) {
	var value []byte
	for _, h := range r.Headers {
		if h.Key == DelayHeader {
			value = h.Value
		}
	}
	if len(value) == 0 || len(value) > delayValueBytesMax {
		return 0
	}

	// A librdkafka producer in C often sends the terminating zero.
	text := strings.Trim(string(value), "\ufeff\x00\" \t\r\n")
	if d, err := units.ParseDuration(text); err == nil && d > 0 && r.TimestampMillis > 0 {
		due = r.TimestampMillis + d.Milliseconds()
	} else if t, err := time.Parse(time.RFC3339, strings.Replace(strings.ToUpper(text), " ", "T", 1)); err == nil {
		due = t.UnixMilli()
	}

	// The margin is for a producer whose clock is ahead.
	if due < 0 || due > nowMillis+DelayMillisMax+configDayMillis {
		return 0
	}
	return due
}

func appendDelay(all []Delay, o raftcore.Offset, dueMillis int64) []Delay {
	if n := len(all); n > 0 && all[n-1].End == o && all[n-1].DueMillis == dueMillis {
		all[n-1].End++
		return all
	}
	return append(all, Delay{SpanOf(o), dueMillis})
}

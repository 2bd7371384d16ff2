package copier

import (
	"cmp"
	"errors"
	"sync"
	"time"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/internal/safety"
	"github.com/multiraftd/multiraftd/mirror/clusters"
	"github.com/multiraftd/multiraftd/mirror/convert"
)

const (
	// sourceSilenceMax is how long the source's end offset counts as current.
	sourceSilenceMax = 4 * RoundInterval
	// writtenPeriod is how long a partition counts as being written, like the default quiet period of
	// a promotion.
	writtenPeriod = 10 * time.Second
)

// partitionStatus is the progress of one partition's copy.
type partitionStatus struct {
	logStart, end          int64 // in this cluster
	sourceStart, sourceEnd int64
	isStarted              bool // source.LogStart and end are known
	isVerified             bool // the log has matched the source since the last error
	hasDiverged            bool
	failure                failure

	hasSourceStart bool
	// sourceReadAt is when sourceEnd was last read, and sourceWrittenAt when it last changed.
	sourceReadAt, sourceWrittenAt time.Time
	// transactionWaitSince is when the copy reached an open transaction at the source, or zero.
	transactionWaitSince time.Time

	// caughtUpAt is a time at which the source had no records beyond end. It advances to targetAt
	// when the copy reaches targetEnd, which was the source's end at that time.
	caughtUpAt, targetAt time.Time
	targetEnd            int64

	tombstoneRetention tombstoneRetention
	compactedGapAt     time.Time // when a compacted gap was last found
}

func (s *partitionStatus) lag() int64 { return max(0, s.sourceEnd-max(s.end, s.sourceStart)) }

func (s *partitionStatus) isLagKnown() bool {
	return s.isStarted && !s.sourceReadAt.IsZero() && time.Since(s.sourceReadAt) <= sourceSilenceMax
}

// lagMillis assumes that a source that cannot be read has been written since the last contact.
func (s *partitionStatus) lagMillis() int64 {
	switch {
	case !s.isStarted:
		return 0
	case s.lag() > 0:
		return max(0, time.Since(s.caughtUpAt).Milliseconds())
	case !s.isLagKnown():
		return max(0, time.Since(cmp.Or(s.sourceReadAt, s.caughtUpAt)).Milliseconds())
	}
	return 0
}

// exceedsTombstoneRetention reports whether the source may have removed tombstones of copied
// records. It ignores a lag of up to tolerance.
func (s *partitionStatus) exceedsTombstoneRetention(tolerance time.Duration) bool {
	millis := s.tombstoneRetention.millis
	return s.lagsWithRecords() && millis != nil && s.lagMillis() >= max(*millis, tolerance.Milliseconds())
}

// exceededTombstoneRetention also considers the earlier values of the setting.
func (s *partitionStatus) exceededTombstoneRetention() bool {
	return s.exceedsTombstoneRetention(0) ||
		s.lagsWithRecords() && s.caughtUpAt.UnixMilli() <= s.tombstoneRetention.expiredUntilMillis
}

func (s *partitionStatus) lagsWithRecords() bool {
	return s.isStarted && s.end > s.logStart && s.lag() > 0
}

func (s *partitionStatus) transactionWaitMillis() int64 {
	if s.transactionWaitSince.IsZero() {
		return 0
	}
	return time.Since(s.transactionWaitSince).Milliseconds()
}

// observe returns the input of safety.Assess.
func (s *partitionStatus) observe() safety.Partition {
	return safety.Partition{
		HasLog:                s.isStarted,
		Start:                 s.logStart,
		End:                   s.end,
		HasSourceStart:        s.hasSourceStart,
		HasSourceEnd:          s.isLagKnown(),
		SourceStart:           s.sourceStart,
		SourceEnd:             s.sourceEnd,
		IsCompared:            s.isVerified,
		AwaitsTransaction:     !s.transactionWaitSince.IsZero(),
		TransactionWaitMillis: s.transactionWaitMillis(),
	}
}

// mayDeleteRecords reports whether the source's log start offset applies. An append is attempted
// only after a successful comparison, and deleting records is what ends a full disk.
func (s *partitionStatus) mayDeleteRecords() bool {
	return s.isVerified || errors.Is(s.failure.err, client.DiskFull)
}

func (s *partitionStatus) progress() convert.Progress {
	p := convert.Progress{
		IsStopped: s.hasDiverged || s.failure.needsOperator() || s.failure.isStalled(),
		IsBlocked: s.transactionWaitMillis() > safety.TransactionWaitMillisMax,
	}
	if s.isVerified {
		p.End = s.end
	}
	return p
}

// partitionTracker shares a partitionStatus between goroutines.
type partitionTracker struct {
	mu      sync.Mutex
	current partitionStatus
}

func (t *partitionTracker) status() *partitionStatus {
	t.mu.Lock()
	defer t.mu.Unlock()

	status := t.current
	return &status
}

func (t *partitionTracker) update(change func(s *partitionStatus)) {
	t.mu.Lock()
	defer t.mu.Unlock()

	s := &t.current
	change(s)
	if s.isVerified && s.end >= s.targetEnd {
		s.caughtUpAt = cmp.Or(s.targetAt, s.caughtUpAt)
		s.targetAt = time.Now()
		s.targetEnd = s.sourceEnd
	}
}

func (t *partitionTracker) restart(l *clusters.LocalPartition) {
	t.update(func(s *partitionStatus) {
		s.logStart = l.Info.GetLogStart()
		s.end = l.Tail.End
		s.isStarted = true
		s.isVerified = false
		s.caughtUpAt = cmp.Or(s.caughtUpAt, l.LastStoredAt, time.Now())
	})
}

// setResult records an error, or nil after progress. It returns for how long errors have lasted.
func (t *partitionTracker) setResult(err error) (failingFor time.Duration) {
	t.update(func(s *partitionStatus) {
		s.failure = s.failure.after(err)
		if err != nil {
			s.isVerified = false
			failingFor = time.Since(s.failure.since)
		}
	})
	return failingFor
}

func (t *partitionTracker) setDiverged() {
	t.update(func(s *partitionStatus) {
		s.hasDiverged = true
		s.isVerified = false
		s.failure = failure{}
	})
}

func (t *partitionTracker) setVerifiedEnd(end int64) {
	t.update(func(s *partitionStatus) {
		if end != s.end {
			s.transactionWaitSince = time.Time{}
		}
		s.end = end
		s.isVerified = true
	})
}

func (t *partitionTracker) setAwaitsTransaction(awaits bool) {
	t.update(func(s *partitionStatus) {
		s.transactionWaitSince = cmp.Or(s.transactionWaitSince, time.Now())
		if !awaits {
			s.transactionWaitSince = time.Time{}
		}
	})
}

func (t *partitionTracker) setSourceEnd(end int64) {
	t.update(func(s *partitionStatus) {
		if s.isVerified && s.lag() == 0 {
			s.targetAt = time.Now() // a waiting fetch would have returned any earlier record
		}
		if end != s.sourceEnd && !s.sourceReadAt.IsZero() {
			s.sourceWrittenAt = time.Now()
		}
		s.sourceEnd = end
		s.sourceReadAt = time.Now()
	})
}

func (t *partitionTracker) setSourceStart(start int64) {
	t.update(func(s *partitionStatus) { s.sourceStart, s.hasSourceStart = start, true })
}

func (t *partitionTracker) setLogStart(start int64) {
	t.update(func(s *partitionStatus) { s.logStart = start })
}

func (t *partitionTracker) setTombstoneRetention(r tombstoneRetention) {
	t.update(func(s *partitionStatus) { s.tombstoneRetention = r })
}

func (t *partitionTracker) setCompactedGap() {
	t.update(func(s *partitionStatus) { s.compactedGapAt = time.Now() })
}

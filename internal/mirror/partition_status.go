package mirror

import (
	"cmp"
	"errors"
	"sync"
	"time"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/internal/mirror/convert"
)

// partitionStatus is the progress of one partition's copy.
type partitionStatus struct {
	logStart, end          int64 // in this cluster
	sourceStart, sourceEnd int64
	isStarted              bool // logStart and end are known
	isVerified             bool // the log has matched the source since the last error
	hasDiverged            bool
	failure                failure

	// caughtUpAt is a time at which the source had no records beyond end. It advances to targetAt
	// when the copy reaches targetEnd, which was the source's end at that time.
	caughtUpAt, targetAt time.Time
	targetEnd            int64

	tombstoneRetentionMillis *int64 // nil unless the topic is compacted
	mayLackTombstones        bool
}

func (s *partitionStatus) lag() int64 { return max(0, s.sourceEnd-max(s.end, s.sourceStart)) }

func (s *partitionStatus) lagMillis() int64 {
	if s.lag() == 0 || !s.isStarted {
		return 0
	}
	return max(0, time.Since(s.caughtUpAt).Milliseconds())
}

// exceedsTombstoneRetention reports whether the source may have removed tombstones of copied
// records.
func (s *partitionStatus) exceedsTombstoneRetention() bool {
	return s.isStarted && s.end > s.logStart && s.tombstoneRetentionMillis != nil &&
		s.lagMillis() > max(*s.tombstoneRetentionMillis, roundInterval.Milliseconds())
}

// mayDeleteRecords reports whether the source's log start offset applies. An append is attempted
// only after a successful comparison, and deleting records is what ends a full disk.
func (s *partitionStatus) mayDeleteRecords() bool {
	return s.isVerified || errors.Is(s.failure.err, client.DiskFull)
}

func (s *partitionStatus) progress() convert.Progress {
	p := convert.Progress{IsStopped: s.hasDiverged || s.failure.needsOperator()}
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

func (t *partitionTracker) restart(l *localPartition) {
	t.update(func(s *partitionStatus) {
		s.logStart = l.info.GetLogStart()
		s.end = l.tail.End
		s.isStarted = true
		s.isVerified = false
		s.caughtUpAt = cmp.Or(s.caughtUpAt, l.lastStoredAt, time.Now())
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
		s.end = end
		s.isVerified = true
	})
}

func (t *partitionTracker) setSourceEnd(end int64) {
	t.update(func(s *partitionStatus) {
		if s.isVerified && s.lag() == 0 {
			s.targetAt = time.Now() // a waiting fetch would have returned any earlier record
		}
		s.sourceEnd = end
	})
}

func (t *partitionTracker) setSourceStart(start int64) {
	t.update(func(s *partitionStatus) { s.sourceStart = start })
}

func (t *partitionTracker) setLogStart(start int64) {
	t.update(func(s *partitionStatus) { s.logStart = start })
}

func (t *partitionTracker) setTombstoneRetention(millis *int64) {
	t.update(func(s *partitionStatus) { s.tombstoneRetentionMillis = millis })
}

// checkTombstoneRetention is called when the source has compacted records that are being copied.
func (t *partitionTracker) checkTombstoneRetention() {
	t.update(func(s *partitionStatus) { s.mayLackTombstones = s.mayLackTombstones || s.exceedsTombstoneRetention() })
}

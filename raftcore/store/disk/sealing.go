package disk

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/multiraftd/multiraftd/internal/async"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/store/engine"
	"github.com/multiraftd/multiraftd/raftcore/store/internal/layout"
	"github.com/multiraftd/multiraftd/raftcore/store/sealer"
)

const (
	// Without SealingOptions.After, a segment is sealed after sealAfterDefault, or when there are
	// unsealedSegmentsMax newer ones. It is then often still cached, and its keys are cheap to delete.
	// An idle disk does not wait for either.
	sealAfterDefault    = 10 * time.Minute
	unsealedSegmentsMax = 16
	// sealRetryInterval keeps a failing disk from writing the same file again and again.
	sealRetryInterval = 30 * time.Second
)

// SealingOptions configure the sealing of an on-disk store.
type SealingOptions struct {
	// After is the time from the end of a journal segment until it is sealed; 0 selects a default.
	After time.Duration
	// These may be nil, and must be safe for concurrent use. See engine.SealOptions and engine.JournalOptions.
	IsPaused               func() bool
	Skips, HasOtherReplica func(raftcore.GroupID) bool
}

// SealingStatus describes the sealing of a store.
type SealingStatus struct {
	sealer.Status
	// Err is the error that keeps sealing from continuing, or nil.
	Err error
}

// SealingReporter is a KV that seals old values.
type SealingReporter interface {
	// SealingStatus returns a status that is about a second old. It never blocks.
	SealingStatus() SealingStatus
}

// sealSchedule decides which segments are old enough, and holds the latest status.
type sealSchedule struct {
	mu sync.Mutex
	// closings lists, oldest first, when each segment that is not yet old enough was first seen closed.
	closings    []segmentClosing
	lastClosed  uint32
	lastSegment uint32 // see SealOptions.LastSegment
	status      SealingStatus
	roundErr    error
	idle        idleDetector
}

type segmentClosing struct {
	segment uint32
	at      time.Time
}

// updateSealSchedule does not wait for a round, so the backlog stays current while sealing is held up.
func (p *journaledPebble) updateSealSchedule() {
	s := &p.schedule
	s.mu.Lock()
	s.idle.sample(p.Journal().EndPosition(), time.Now())
	if closed := p.Journal().EndPosition().Segment() - 1; closed > s.lastClosed {
		s.lastClosed = closed
		s.closings = append(s.closings, segmentClosing{closed, time.Now()})
	}

	after := cmp.Or(p.sealingOptions.After, sealAfterDefault)
	for ; len(s.closings) > 0 && time.Since(s.closings[0].at) >= after; s.closings = s.closings[1:] {
		s.lastSegment = max(s.lastSegment, s.closings[0].segment)
	}
	if p.sealingOptions.After == 0 && s.lastClosed > unsealedSegmentsMax {
		s.lastSegment = max(s.lastSegment, s.lastClosed-unsealedSegmentsMax)
	}

	lastSegment := s.lastSegment
	s.mu.Unlock()

	var status SealingStatus
	status.Status, status.Err = p.SealerStatus(lastSegment)
	if status.IsConverting {
		status.UnconvertedBytes += int64(p.index.DiskBytes())
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	s.status = status
}

// SealingStatus implements SealingReporter.
func (p *journaledPebble) SealingStatus() SealingStatus {
	s := &p.schedule
	s.mu.Lock()
	defer s.mu.Unlock()

	status := s.status
	if status.BacklogBytes > 0 || status.IsConverting || !errors.Is(s.roundErr, engine.ErrNoRoomToSeal) {
		status.Err = cmp.Or(s.roundErr, status.Err)
	}
	return status
}

// newSealTask returns a task that runs rounds until there is no work.
func (p *journaledPebble) newSealTask(ctx context.Context) func() error {
	o := engine.SealOptions{Skips: p.sealingOptions.Skips,
		BeforeStep: func() error { return p.awaitTurnToSeal(ctx) }}
	s := &p.schedule

	return func() (err error) {
		for hasWorked := true; hasWorked && err == nil; {
			if err = o.BeforeStep(); err == nil {
				o.LastSegment = p.lastSegmentToSeal()
				hasWorked, err = p.Seal(o)
			}

			s.mu.Lock()
			s.roundErr = nil
			if !errors.Is(err, engine.ErrSealingStopped) {
				s.roundErr = err
			}
			s.mu.Unlock()
		}

		if errors.Is(err, sealer.ErrAbandoned) {
			p.logf("sealing failed, and is tried again in %v; no data is lost: %v", sealRetryInterval, err)
			async.Sleep(ctx, sealRetryInterval)
		}
		if engine.IsSealingSetback(err) {
			return nil
		}
		return err
	}
}

// lastSegmentToSeal returns SealOptions.LastSegment for the next round. The segments that only an idle
// disk allows are no backlog, and wait again when writes resume.
func (p *journaledPebble) lastSegmentToSeal() uint32 {
	s := &p.schedule
	s.mu.Lock()
	defer s.mu.Unlock()

	if p.sealingOptions.After == 0 && s.idle.isIdle(p.Journal().EndPosition(), time.Now()) {
		return s.lastClosed
	}
	return s.lastSegment
}

// awaitTurnToSeal leaves the disk to the clients while they need all of it.
func (p *journaledPebble) awaitTurnToSeal(ctx context.Context) error {
	for {
		switch isPaused := p.sealingOptions.IsPaused; {
		case isPaused != nil && isPaused():
			return fmt.Errorf("%w: it is paused", engine.ErrSealingStopped)
		case !p.IsDiskSaturated():
			return nil
		case !async.Sleep(ctx, maintenanceInterval):
			return store.ErrClosed
		}
	}
}

// reclaimConvertedValues frees the blob files of a store from before the journal, once their values are
// sealed. The index forgets in a restart which of its deleted ranges it has yet to compact.
func (p *journaledPebble) reclaimConvertedValues() {
	if p.SealingStatus().Files > 0 && p.index.db.Metrics().BlobFiles.Local.LiveSize > 0 {
		p.index.spaceReclaimer.queueRange(layout.KeyRange{Lo: []byte{layout.KeySpaceData},
			Hi: []byte{layout.KeySpaceData + 1}})
		p.index.spaceReclaimer.wakeUp()
	}
}

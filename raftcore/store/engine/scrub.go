package engine

import (
	"bytes"
	"encoding/binary"
	"errors"
	"math"

	"github.com/multiraftd/multiraftd/internal/portable"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/store/diskbudget"
	"github.com/multiraftd/multiraftd/raftcore/store/internal/layout"
	"github.com/multiraftd/multiraftd/raftcore/store/journal"
	"github.com/multiraftd/multiraftd/raftcore/store/sealer"
)

// These minimums account for the fixed cost of opening a segment and of an iterator step.
const (
	scrubCostPerSegmentBytesMin = 4 << 10
	scrubCostPerKeyBytesMin     = 512
)

// scrubCursor is the progress of the scrub. A store with a spaceLedger keeps it in the index.
type scrubCursor struct {
	nextFrame journal.Position
	// lastSegment ends the pass, which would never end if it followed a fast-growing journal. It is
	// 0 between passes. The sealed files follow the journal, with a limit of their own.
	lastSegment uint32
	nextKey     []byte // the index has its own pass
}

func (c scrubCursor) encode() []byte {
	value := binary.AppendUvarint(layout.NewBufferWithVersion(64), uint64(c.nextFrame))
	return layout.AppendLengthPrefixed(binary.AppendUvarint(value, uint64(c.lastSegment)), c.nextKey)
}

func decodeScrubCursor(value []byte) (scrubCursor, error) {
	d := layout.NewDecoder("scrub cursor", value)
	c := scrubCursor{journal.Position(d.ReadUvarint()), uint32(d.ReadUvarintUpTo(math.MaxUint32)), d.ReadBytes()}
	return c, d.Err()
}

func (c *scrubCursor) load(index store.View) error {
	value, err := index.Get(internalKey(internalKindScrubCursor, ""))
	if errors.Is(err, store.ErrNotFound) {
		return nil
	}
	if err == nil {
		*c, err = decodeScrubCursor(value)
	}
	return err
}

// OnCorruption implements CorruptionNotifier.
func (k *JournaledKV) OnCorruption(f func(*store.CorruptionError)) { k.onCorruption.Store(&f) }

// reportIfCorrupt handles the error from reading a journal value. If the value is corrupt or its
// disk sector is unreadable, it calls the OnCorruption callback and returns a *CorruptionError. It
// returns any other error unchanged.
func (k *JournaledKV) reportIfCorrupt(key []byte, s journal.ValueSpan, err error) error {
	if !errors.Is(err, journal.ErrDamaged) && !portable.IsIOError(err) {
		return err
	}

	g, _, _ := store.RaftGroupOfKey(key) // g is 0 if the key belongs to no Raft group
	d := &store.CorruptionError{
		Group: g,
		File:  journal.SegmentFileName(s.Position.Segment()),
		Key:   bytes.Clone(key),
		Err:   err,
	}

	if f := k.onCorruption.Load(); f != nil && *f != nil {
		(*f)(d)
	}
	return d
}

// Scrub verifies about bytesMax bytes of the journal in file order, and a part of the index. It
// reports corrupt live values to the OnCorruption callback. Each call resumes where the previous one
// stopped, and the next Flush makes that position durable. Only one goroutine at a time may call it.
//
// It first verifies up to bytesMax bytes of the new sealed files that were not read back from the disk.
// They have a limit of their own, so that constant sealing does not slow down the pass over older data.
func (k *JournaledKV) Scrub(bytesMax int) error {
	job := maintenanceJob{kv: k, priority: func() diskbudget.Priority { return diskbudget.Idle }}
	before := k.scrubCursor.encode()
	err := k.sealing.postponeScrub(k.sealing.newFileScrubber.ScrubNext(job.run, bytesMax))
	if err == nil {
		err = k.scrubCursor.scrubJournal(job, bytesMax)
	}
	if err == nil {
		err = k.scrubCursor.scrubIndex(job, bytesMax)
	}

	// The ledger starts when the storage format allows internal keys.
	if after := k.scrubCursor.encode(); err == nil && k.ledger.isStarted.Load() && !bytes.Equal(before, after) {
		b := new(store.Batch)
		b.Set(internalKey(internalKindScrubCursor, ""), after)
		err = k.index.bufferCommit(b)
	}
	return k.failUnlessClosed("scan the journal for corruption", err)
}

// postponeScrub leaves a sealed file that cannot be opened to the next pass. It returns any other error.
func (s *sealingState) postponeScrub(err error) error {
	if errors.Is(err, sealer.ErrAbandoned) {
		s.scrubErr.Store(&err)
		return nil
	}
	return err
}

func (c *scrubCursor) scrubJournal(job maintenanceJob, bytesLeft int) error {
	files, sealing := job.kv.journal, &job.kv.sealing
	if c.lastSegment == 0 {
		c.lastSegment = files.EndPosition().Segment()
	}

	if journal.IsSealed(c.lastSegment) {
		next, err := sealing.scrubber.Scrub(job.run, c.nextFrame, c.lastSegment, bytesLeft)
		if c.nextFrame = next; next == 0 {
			c.lastSegment = 0
		}
		return sealing.postponeScrub(err)
	}

	for bytesLeft > 0 {
		s, ok := files.FirstSegmentFrom(c.nextFrame.Segment())
		if !ok || s.ID > c.lastSegment {
			c.nextFrame, c.lastSegment = 0, 0
			sealing.scrubErr.Store(nil)
			if last := sealing.LastFile(); last >= journal.FirstSealedFile {
				c.nextFrame, c.lastSegment = journal.PositionAt(journal.FirstSealedFile, 0), last
			}
			return nil
		}

		start := max(c.nextFrame, journal.PositionAt(s.ID, 0)).Offset()
		next, err := files.VerifyFrames(s, start, bytesLeft, job.pacing())
		if errors.Is(err, journal.ErrDamaged) || portable.IsIOError(err) {
			next, err = s.SizeBytes, job.verifyLiveValues(s.ID)
		}
		if err != nil {
			return err
		}

		bytesLeft -= max(int(next-start), scrubCostPerSegmentBytesMin)
		c.nextFrame = journal.PositionAt(s.ID, next)
		if next >= s.SizeBytes {
			c.nextFrame = journal.PositionAt(s.ID+1, 0)
		}
	}
	return nil
}

// verifyLiveValues reports the corrupt live values of a segment. It finds them through the index,
// because the frame headers may be corrupt too.
func (j maintenanceJob) verifyLiveValues(segment uint32) error {
	if !j.kv.journal.HasSegment(segment) { // dropped while it was being read
		return nil
	}

	live, err := j.findLiveValues(segment)
	if err != nil {
		return err
	}
	return j.readValues(live[segment], func(valueRef, []byte) error { return nil })
}

// scrubIndex reads the next keys, which makes the index verify their checksums. It also reports the
// values that a pass over the files cannot find, because their segment is missing or truncated.
func (c *scrubCursor) scrubIndex(job maintenanceJob, bytesLeft int) error {
	var suspects []valueRef
	var segment journal.SegmentInfo
	var next []byte
	err := job.readIndex(func(v store.View) error {
		return v.Scan(c.nextKey, keySpaceEnd, false, func(key, value []byte) bool {
			if bytesLeft <= 0 {
				next = bytes.Clone(key)
				return false
			}

			bytesLeft -= max(len(key)+len(value), scrubCostPerKeyBytesMin)
			s, isPointer := journal.ParsePointer(value)
			if isPointer && !segment.Contains(s) {
				segment, _ = job.kv.journal.FirstSegmentFrom(s.Position.Segment())
			}
			if isPointer && !segment.Contains(s) {
				suspects = append(suspects, valueRef{bytes.Clone(key), s})
			}
			return true
		})
	})

	for i := 0; i < len(suspects) && err == nil; i++ {
		_, err = job.readIfLive(suspects[i])
	}

	c.nextKey = next
	return err
}

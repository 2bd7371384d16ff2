package store

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/multiraftd/multiraftd/raftcore/store/journal"
)

const (
	// forwardedPart is what part of a segment may live for it to be worth copying: emptying it then gives back three times what it
	// costs.
	forwardedPart = 4
	// forwardedBytesMax is copied in one commit. Others wait for that long.
	forwardedBytesMax = 1 << 20
)

// collected is what the latest Collect has seen.
type collected struct {
	deletions uint64
	segment   uint32           // that was written then
	live      map[uint32]int64 // bytes that lived in a segment
	unsettled bool             // a segment was nearly dead: it takes a second look to copy from it, and a third to drop it
}

// Unflushed returns about how much a replay would read of what was committed since the index was flushed. Of large values that is
// little: it skips them.
func (k *JournaledKV) Unflushed() uint64 {
	k.writing.Lock()
	defer k.writing.Unlock()
	return k.unflushed
}

// Flush bounds the next replay.
func (k *JournaledKV) Flush() error {
	k.writing.Lock()
	k.unflushed = 0
	k.writing.Unlock()
	if err := k.journal.Sync(); err != nil {
		return k.fail("sync the journal: %w", err)
	}
	if err := k.index.Flush(); err != nil {
		return k.fail("flush the journal index: %w", err)
	}
	return nil
}

// Vouch syncs the journal, and lets a later start tell the loss of its last commits from its end. Call it when nothing has been committed for a while.
func (k *JournaledKV) Vouch() error {
	k.writing.Lock()
	defer k.writing.Unlock()
	if err := k.journal.Vouch(); err != nil {
		return k.fail("fsync the Raft log files while the node is idle: %w", err)
	}
	return nil
}

// Clean deletes the files of dropped segments that no view reads any more.
func (k *JournaledKV) Clean() error {
	if err := k.journal.Clean(); err != nil {
		return k.fail("delete unused journal segments: %w", err)
	}
	return nil
}

// Collectable says whether Collect may find something since it last ran.
func (k *JournaledKV) Collectable() bool {
	return k.collected.unsettled || k.deletions.Load() != k.collected.deletions || k.journal.End().Segment() != k.collected.segment
}

// Collect drops the segments in which no value lives, and copies to the end of the journal what lives in those that are nearly dead
// and no longer die by themselves, as they do where the oldest records go first. It reads the whole index. pause is called between
// two commits with the bytes that the one before has copied; false ends the copying. One goroutine at a time.
func (k *JournaledKV) Collect(pause func(bytes int) bool) error {
	dying, err := k.survey()
	if err != nil {
		return err
	}
	return k.makeRoom(dying, pause)
}

// survey reads the index, drops the dead segments, and returns those to copy from.
func (k *JournaledKV) survey() (dying []uint32, err error) {
	seen := collected{deletions: k.deletions.Load()}
	end, err := k.indexEnd()
	if err != nil {
		return nil, err
	}
	seen.segment = end.Segment()
	if err := k.Flush(); err != nil { // a replay begins behind all that is dropped
		return nil, err
	}
	if seen.live, err = k.live(); err != nil {
		return nil, k.fail("read the journal index: %w", err)
	}
	if err := k.journal.Sync(); err != nil { // else a crash could take back the deletions that were just seen
		return nil, k.fail("sync the journal: %w", err)
	}
	dead, dying := k.sortOut(&seen)
	k.collected = seen
	k.journal.Drop(dead...)
	return dying, nil
}

// indexEnd moves the index's replay position to the end of the journal, and returns it. Otherwise
// only a commit moves it, and after a Vouch or a start it can lie in an earlier segment.
func (k *JournaledKV) indexEnd() (journal.Position, error) {
	k.writing.Lock()
	defer k.writing.Unlock()
	end := k.journal.End()
	k.pointed.fill(new(Batch), nil, end)
	if err := k.index.add(&k.pointed.batch); err != nil {
		return 0, k.fail("update the journal index: %w", err)
	}
	return end, nil
}

// makeRoom deletes before it copies, which needs room.
func (k *JournaledKV) makeRoom(dying []uint32, pause func(bytes int) bool) error {
	if err := k.Clean(); err != nil {
		return err
	}
	return k.forward(dying, pause)
}

// sortOut returns the segments to drop, and those to copy from.
func (k *JournaledKV) sortOut(seen *collected) (dead, dying []uint32) {
	for _, s := range k.journal.Segments() {
		switch live := seen.live[s.ID]; {
		case s.ID >= seen.segment:
		case live == 0:
			dead = append(dead, s.ID)
		case live <= s.Bytes/forwardedPart:
			seen.unsettled = true
			if live == k.collected.live[s.ID] {
				dying = append(dying, s.ID)
			}
		}
	}
	return dead, dying
}

// live returns how many bytes of each segment somebody can still read.
func (k *JournaledKV) live() (map[uint32]int64, error) {
	live := map[uint32]int64{}
	return live, k.eachPointer(func(_ []byte, s journal.Span) { live[s.At.Segment()] += int64(max(s.Bytes, 1)) })
}

// eachPointer calls f for the keys whose values lie in the journal.
func (k *JournaledKV) eachPointer(f func(key []byte, s journal.Span)) error {
	v, err := k.index.View()
	if err != nil {
		return err
	}
	return closed(v, scanShort(v, func(key, value []byte) bool {
		if s, ok := pointed(value); ok {
			f(key, s)
		}
		return true
	}))
}

// shortScanner is a View that can leave out long values without reading them. Stores from before there was a journal have many.
type shortScanner interface {
	scanShort(bytesMax int, f func(key, value []byte) bool) error
}

func scanShort(v View, f func(key, value []byte) bool) error {
	if s, ok := v.(shortScanner); ok {
		return s.scanShort(pointerBytes, f)
	}
	return v.Scan(nil, bytes.Repeat([]byte{0xff}, entryKeyBytes+1), false, f)
}

// movable is a value that is to be copied.
type movable struct {
	key []byte
	at  journal.Span
}

// forward copies what lives in some segments to the end of the journal, one segment after the other: wherever it ends, the next Collect
// finds nothing alive in those before.
func (k *JournaledKV) forward(from []uint32, pause func(int) bool) error {
	if len(from) == 0 {
		return nil
	}
	var live []movable
	err := k.eachPointer(func(key []byte, s journal.Span) {
		if _, ok := slices.BinarySearch(from, s.At.Segment()); ok {
			live = append(live, movable{slices.Clone(key), s})
		}
	})
	if err != nil {
		return k.fail("read the journal index: %w", err)
	}
	slices.SortFunc(live, func(a, b movable) int { return cmp.Compare(a.at.At, b.at.At) })
	for len(live) > 0 {
		n, copied, err := k.forwardSome(live)
		if err != nil {
			return err
		}
		if live = live[n:]; !pause(copied) {
			break
		}
	}
	return nil
}

// forwardSome copies the first values that fit into one commit, and returns how many, and their bytes. A value that was deleted or
// replaced meanwhile stays so. One that is damaged stays where it is, for its group to find.
func (k *JournaledKV) forwardSome(live []movable) (n, copied int, err error) {
	k.writing.Lock()
	defer k.writing.Unlock()
	v, err := k.view()
	if err != nil {
		return 0, 0, k.fail("read the journal index: %w", err)
	}
	b := new(Batch)
	for ; n < len(live) && b.Bytes() < forwardedBytesMax && err == nil; n++ {
		err = v.copyTo(b, live[n])
	}
	if err := closed(v, err); err != nil {
		return n, 0, k.fail("cannot copy the remaining data out of an old Raft log segment file to free disk space: %w", err)
	}
	if len(b.Ops()) == 0 {
		return n, 0, nil
	}
	return n, b.Bytes(), k.write(b, true)
}

package store

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store/internal/layout"
)

// These kinds of records occur only in a resumable snapshot, and are not stored.
const (
	recordKindEntryRun byte = 'E'
	recordKindInstall  byte = 'Z'
)

// installBacklogBytesMax is the size of the entries after a compacted partition's snapshot above
// which a newer snapshot may be sent instead. See ResumableSnapshot.isWorthInstalling.
const installBacklogBytesMax = 16 << 20

// ResumableSnapshot reads a snapshot in the order that InstallSnapshotRequest.resumable describes.
//
// Only the state machine's data needs the snapshot's view, so it goes first and the view is then
// closed. An applied entry is the same on every replica and never changes. Entries are therefore
// read from a new view for each chunk, and those that the receiver has are left out.
//
// An entry that is deleted before its turn is left out too. The receiver then cannot install this
// snapshot, but needs only the difference to the next one.
type ResumableSnapshot struct {
	snapshot           *Snapshot // its view is nil once the state machine's data has been read
	openView           func() (View, error)
	stateMachinePrefix []byte

	// readMore adds the next records to buffered. It is nil at the end of the snapshot.
	readMore func(bytesWanted int) error
	buffered []byte

	heldEntries entryLister // lists the entries that are stored before the start of the Raft log
	stateCursor SnapshotCursor

	kept, unread   entrySet // the entries that the receiver has, and those still to be sent
	isCompacted    bool
	entryBytesRead uint64
}

// NewResumableSnapshot takes over s and its view, which Close closes. openView must return a new
// view of the same store.
func NewResumableSnapshot(s *Snapshot, openView func() (View, error)) *ResumableSnapshot {
	g, _, _ := RaftGroupOfKey(s.keyPrefix)
	generation := binary.BigEndian.Uint64(s.keyPrefix[layout.GenerationOffsetInKey:])

	r := &ResumableSnapshot{
		snapshot:           s,
		openView:           openView,
		stateMachinePrefix: StateMachineKeyPrefix(g, generation),
		heldEntries:        newEntryLister(g, generation, IndexRange{0, s.State.LastTruncated.Index + 1}),
		stateCursor:        SnapshotCursor{keySuffix: []byte{layout.KeyKindStateMachine}},
	}

	r.addRecord([]byte{layout.KeyKindAppliedState}, s.State.encode())
	r.readMore = r.omitKeptEntries
	return r
}

// SkipEntries leaves out the entries in InstallSnapshotResponse.kept_entries. Call it before
// ReadChunk.
func (r *ResumableSnapshot) SkipEntries(kept []uint64) (err error) {
	r.kept, err = decodeEntrySet(kept)
	return err
}

// ReadChunk returns the next chunk, and whether it is the last. Any chunk may be shorter than
// bytesMax. After an error, only Close may be called.
func (r *ResumableSnapshot) ReadChunk(bytesMax int) (data []byte, last bool, err error) {
	if err := r.UnpinJournal(); err != nil {
		return nil, false, err
	}

	// Listing yields few bytes, so each step ends a chunk. Otherwise the stream would look stalled.
	for r.heldEntries.isDone() && r.readMore != nil && len(r.buffered) < bytesMax {
		if err := r.readMore(bytesMax - len(r.buffered)); err != nil {
			return nil, false, err
		}
	}

	n := min(bytesMax, len(r.buffered))
	data, r.buffered = r.buffered[:n:n], r.buffered[n:]
	return data, r.readMore == nil && len(r.buffered) == 0, nil
}

// UnpinJournal takes one step towards releasing the journal files that the snapshot's view keeps on
// disk. One step is enough unless the state machine or a compacted log has tens of thousands of keys.
func (r *ResumableSnapshot) UnpinJournal() (err error) {
	// Listing needs the pin, because the keys of sealed entries are in the sealed files.
	if !r.heldEntries.isDone() {
		if err := r.readEntryRuns(); err != nil || !r.heldEntries.isDone() {
			return err
		}
	}

	if indexed, ok := r.snapshot.view.(IndexedView); ok {
		r.snapshot.view, err = indexed.Unpin(r.stateMachinePrefix)
	}
	return err
}

// View returns the view that stays open between chunks, or nil if there is none any more.
func (r *ResumableSnapshot) View() View { return r.snapshot.view }

// HighestTruncatableIndex returns the index after which the receiver still needs the Raft log.
func (r *ResumableSnapshot) HighestTruncatableIndex() raftcore.Index {
	switch {
	case !r.heldEntries.isDone():
		return r.snapshot.State.LastTruncated.Index
	case len(r.unread) > 0:
		return r.unread[0].First - 1
	default:
		return r.snapshot.State.AppliedIndex
	}
}

// Close closes the snapshot's view, if that is still open.
func (r *ResumableSnapshot) Close() error {
	v := r.snapshot.view
	if v == nil {
		return nil
	}

	r.snapshot.view = nil
	return v.Close()
}

func (r *ResumableSnapshot) addRecord(suffix, value []byte) {
	r.buffered = append(r.buffered, snapshotRecordHeader(suffix, len(value))...)
	r.buffered = append(r.buffered, value...)
}

func (r *ResumableSnapshot) readEntryRuns() error {
	var held entrySet
	if err := r.heldEntries.listMore(r.snapshot.view, &held); err != nil {
		return err
	}

	for _, run := range held {
		r.addRecord(layout.AppendEntryKey(nil, []byte{recordKindEntryRun}, run.First),
			layout.AppendEntryKey(nil, nil, run.End))
		r.unread.add(run.First, run.End, 0)
		r.isCompacted = true
	}

	if r.heldEntries.isDone() {
		r.unread.add(r.snapshot.State.LastTruncated.Index+1, r.snapshot.State.AppliedIndex+1, 0)
	}
	return nil
}

func (r *ResumableSnapshot) omitKeptEntries(int) error {
	r.unread = r.unread.without(r.kept)
	r.readMore = r.readStateMachine
	return nil
}

func (r *ResumableSnapshot) readStateMachine(bytesWanted int) error {
	data, next, last, err := r.snapshot.ReadChunk(r.stateCursor, bytesWanted)
	r.buffered = append(r.buffered, data...)
	r.stateCursor = next
	if err != nil || !last {
		return err
	}

	r.readMore = r.readEntries
	return r.Close()
}

func (r *ResumableSnapshot) readEntries(bytesWanted int) (err error) {
	v, err := r.openView()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, v.Close()) }()

	g := r.heldEntries.keys.group
	current, err := OpenSnapshot(v, g)
	if err != nil {
		return err
	}
	if current.SourceReplica != r.snapshot.SourceReplica || !bytes.Equal(current.keyPrefix, r.snapshot.keyPrefix) {
		return fmt.Errorf("%w: the data of Raft group %d was replaced during a snapshot transfer", ErrReplicaDeleted, g)
	}

	bufferedMax := len(r.buffered) + bytesWanted
	for len(r.unread) > 0 {
		if len(r.buffered) >= bufferedMax {
			return nil
		}
		if err := r.readFirstRun(current, bufferedMax); err != nil {
			return err
		}
	}

	r.readMore = nil
	install, err := r.isWorthInstalling(current)
	if install {
		r.addRecord([]byte{recordKindInstall}, nil)
	}
	return err
}

// readFirstRun reads the first run of unread entries, until bufferedMax bytes are buffered.
func (r *ResumableSnapshot) readFirstRun(current *Snapshot, bufferedMax int) error {
	run, keys := &r.unread[0], r.heldEntries.keys

	// Only entries before the start of the Raft log can have been deleted.
	skipTo := func(next raftcore.Index) error {
		if next > max(run.First, current.State.LastTruncated.Index+1) {
			return fmt.Errorf("%w: entry %d of Raft group %d is not stored", ErrEntryMissing, next-1, keys.group)
		}
		return nil
	}

	var fault error
	err := current.view.Scan(keys.entryKeyAt(run.First), keys.entryKeyAt(run.End), false, func(key, value []byte) bool {
		i, err := keys.parseEntryIndex(key)
		fault = errors.Join(err, skipTo(i))
		run.First = i + 1

		r.addRecord(key[len(current.keyPrefix):], value)
		r.entryBytesRead += uint64(len(value))
		return fault == nil && len(r.buffered) < bufferedMax
	})
	if err := errors.Join(err, fault); err != nil {
		return err
	}

	if run.First < run.End && len(r.buffered) >= bufferedMax {
		return nil
	}

	r.unread = r.unread[1:]
	return skipTo(run.End)
}

// isWorthInstalling reports whether the receiver can catch up from the Raft log after it has
// installed the snapshot. Installed entries cannot become part of another snapshot, so a receiver
// that needed one would start from nothing.
//
// In a compacted partition, only this leader keeps the log after the snapshot. Newer snapshots are
// therefore preferred while each halves the backlog, so that a leader change loses nothing.
func (r *ResumableSnapshot) isWorthInstalling(current *Snapshot) (bool, error) {
	last := r.snapshot.State.AppliedIndex
	if current.State.LastTruncated.Index > last {
		return false, nil
	}
	if !r.isCompacted {
		return true, nil
	}

	// The first entries of the backlog serve as a sample.
	entries := current.State.AppliedIndex - last
	sampled := max(1, min(entries, listedEntriesMax))
	var sampledBytes uint64
	err := r.heldEntries.keys.eachEntrySize(current.view, IndexRange{last + 1, last + 1 + sampled}, func(e DeadEntry) {
		sampledBytes += uint64(e.Bytes)
	})

	backlogBytes := sampledBytes / uint64(sampled) * uint64(entries)
	return backlogBytes <= installBacklogBytesMax || backlogBytes > r.entryBytesRead/2, err
}

package store

import (
	"errors"
	"fmt"
)

// Errors of opening a store.
var (
	// ErrLocked: another process, or this one, has the directory open.
	ErrLocked = errors.New("store: data directory is already in use")
	// ErrForeign: the directory holds a store that is not ours. It was not changed.
	ErrForeign = errors.New("store: the directory contains data that is not a multiraftd store")
	// ErrNewerFormat: a newer version of multiraftd wrote the store. The wrapping error names both formats.
	ErrNewerFormat = errors.New("store: the data directory was written by a newer multiraftd build")
)

// Errors of a store in use.
var (
	// ErrClosed: Close was called, or, of a MemKV, Crash.
	ErrClosed = errors.New("store: the store is closed")
	// ErrFailed: an earlier write, fsync or background job failed. Nothing is durable from then on.
	ErrFailed = errors.New("store: unusable after a storage failure")
)

// Errors of reading groups.
var (
	// ErrNoGroup: the store holds no replica of the group.
	ErrNoGroup = errors.New("store: no such Raft group")
	// ErrTombstone: the replica was deleted, and only the record of that is left.
	ErrTombstone = errors.New("store: the replica was deleted from this node")
	// ErrDamaged: what is stored contradicts itself or cannot be decoded. The replica must not run.
	ErrDamaged = errors.New("store: corrupt data")
	// ErrNoEntry: an entry that belongs to the log is not in the store. That is damage, unless it is on its way there.
	ErrNoEntry = fmt.Errorf("%w: a Raft log entry is missing", ErrDamaged)
)

// Errors of receiving a snapshot.
var (
	// ErrSnapshotContent: what was received cannot be a snapshot, or not the one that was announced. The
	// wrapping error says why. Nothing of it is in force.
	ErrSnapshotContent = errors.New("store: invalid snapshot content")
)

package store

import (
	"errors"
	"fmt"

	"github.com/multiraftd/multiraftd/raftcore/store/internal/layout"
)

// Errors returned when opening a store.
var (
	// ErrLocked means that this process or another one already has the directory open.
	ErrLocked = errors.New("store: data directory is already in use")
	// ErrForeignDirectory means that the directory holds another program's data. It was not
	// modified.
	ErrForeignDirectory = errors.New("store: the directory contains data that is not a multiraftd store")
	// ErrNewerFormat means that a newer multiraftd build wrote the store. The wrapping error names
	// both formats.
	ErrNewerFormat = errors.New("store: the data directory was written by a newer multiraftd build")
)

// Errors returned by an open store.
var (
	// ErrClosed means that Close or MemKV.Crash was called.
	ErrClosed = errors.New("store: the store is closed")
	// ErrFailed means that an earlier write, fsync or background job failed. No later write is
	// durable.
	ErrFailed = errors.New("store: unusable after a storage failure")
)

// Errors returned when reading a Raft group's data.
var (
	// ErrNoGroup means that the store holds no replica of the Raft group.
	ErrNoGroup = errors.New("store: no such Raft group")
	// ErrReplicaDeleted means that the replica was deleted and only its tombstone remains.
	ErrReplicaDeleted = errors.New("store: the replica was deleted from this node")
	// ErrDamaged means that stored data is corrupt: it is inconsistent or cannot be decoded. The
	// replica must not run.
	ErrDamaged = layout.ErrDamaged
	// ErrEntryMissing means that an entry of the log is missing from the store. This indicates
	// corruption unless the entry's write is still in flight.
	ErrEntryMissing = fmt.Errorf("%w: a Raft log entry is missing", ErrDamaged)
)

// Errors returned when receiving a snapshot.
var (
	// ErrInvalidSnapshot means that the received data is not a valid snapshot, or is not the
	// snapshot that the leader announced. The wrapping error gives the reason. None of the data has
	// taken effect.
	ErrInvalidSnapshot = errors.New("store: invalid snapshot content")
)

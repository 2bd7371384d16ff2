package store

import (
	"bytes"
	"encoding/binary"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store/internal/layout"
)

// A snapshot of a Raft group consists of the replica's current stored records, in key order: the
// applied state, the log entries up to the applied index, and the state machine's data. It never
// includes the hard state, because a replica that copied another's vote could vote twice in one
// term. Each record is encoded as
//
//	uvarint(len(suffix)) suffix uvarint(len(value)) value
//
// where suffix is the key without its prefix (key space, Raft group ID and generation number). The
// concatenated records are split into chunks at arbitrary points, even within a record.

// Size limits for one record in a snapshot.
const (
	snapshotKeyBytesMax   = 1 << 10
	snapshotValueBytesMax = raftcore.LargeEntryBytesMax
)

// Snapshot reads the data of one Raft group from a View, in chunks to send to another replica. The
// caller must close the View.
type Snapshot struct {
	view          View
	keyPrefix     []byte // key prefix of the Raft group's current data
	State         State
	SourceReplica raftcore.ReplicaID // the replica that the snapshot is read from
}

// SnapshotCursor marks the start of a chunk in a snapshot. The zero value is the start of the
// snapshot. A cursor is valid as long as the view is open, so a chunk can be read again.
type SnapshotCursor struct {
	// Key at which the scan resumes, without the Raft group's key prefix.
	keySuffix              []byte
	recordBytesAlreadyRead int // bytes of the record at keySuffix that earlier chunks have returned
}

// OpenSnapshot returns a snapshot of Raft group g that reads from the view v. It may return
// ErrNoGroup, ErrReplicaDeleted or ErrDamaged.
func OpenSnapshot(v View, g raftcore.GroupID) (*Snapshot, error) {
	id, err := loadReplicaIdentity(v, g)
	if err != nil {
		return nil, err
	}

	state, err := LoadAppliedState(v, g, id.KeyGeneration)
	if err != nil {
		return nil, err
	}

	key := layout.GenerationDataKey(g, id.KeyGeneration, 0)
	return &Snapshot{view: v, keyPrefix: key[:len(key)-1], State: state, SourceReplica: id.Replica}, nil
}

// Position returns the index and term of the last entry in the snapshot.
func (s *Snapshot) Position() raftcore.Position {
	return raftcore.Position{Index: s.State.AppliedIndex, Term: s.State.AppliedTerm}
}

// ReadChunk reads up to bytesMax bytes of the snapshot, starting at the cursor. It also returns the
// cursor of the next chunk, and whether this chunk is the last. Only the last chunk may be shorter
// than bytesMax.
func (s *Snapshot) ReadChunk(at SnapshotCursor, bytesMax int) (data []byte, next SnapshotCursor, last bool, err error) {
	f := chunkBuilder{data: make([]byte, 0, bytesMax), cursor: at, keyPrefixLen: len(s.keyPrefix)}
	if at.keySuffix == nil {
		f.cursor.keySuffix = []byte{layout.KeyKindAppliedState}
	}

	// Scan the keys before and after the unapplied log entries as two separate ranges. Those
	// entries are not part of the snapshot, and there may be many of them.
	for _, part := range [...][2][]byte{
		{{layout.KeyKindAppliedState}, binary.BigEndian.AppendUint64([]byte{layout.KeyKindEntry},
			uint64(s.State.AppliedIndex)+1)},
		{{layout.KeyKindStateMachine}, {layout.KeyKindStateMachine + 1}},
	} {
		lo := part[0]
		if bytes.Compare(f.cursor.keySuffix, lo) > 0 {
			lo = f.cursor.keySuffix
		}
		if bytes.Compare(lo, part[1]) >= 0 {
			continue
		}
		if err := s.view.Scan(s.keyWithSuffix(lo), s.keyWithSuffix(part[1]), false, f.addRecord); err != nil {
			return nil, SnapshotCursor{}, false, err
		}
		if f.hasMore {
			return f.data, f.cursor, false, nil
		}
	}

	return f.data, f.cursor, true, nil
}

func (s *Snapshot) keyWithSuffix(suffix []byte) []byte {
	return append(append(make([]byte, 0, len(s.keyPrefix)+len(suffix)), s.keyPrefix...), suffix...)
}

// chunkBuilder fills one snapshot chunk. Its cursor always points at the next byte to copy.
type chunkBuilder struct {
	data         []byte
	cursor       SnapshotCursor
	hasMore      bool // the chunk is full and more data remains
	keyPrefixLen int
}

// addRecord copies as much of a record as fits, and reports whether the scan should continue.
func (f *chunkBuilder) addRecord(key, value []byte) bool {
	suffix := key[f.keyPrefixLen:]
	// The previous record is complete, so move the cursor to the start of this record.
	if !bytes.Equal(suffix, f.cursor.keySuffix) {
		f.cursor = SnapshotCursor{keySuffix: bytes.Clone(suffix)}
	}

	skip := f.cursor.recordBytesAlreadyRead
	for _, part := range [...][]byte{snapshotRecordHeader(suffix, len(value)), value} {
		if skip >= len(part) {
			skip -= len(part)
			continue
		}

		rest := part[skip:]
		skip = 0
		n := min(len(rest), cap(f.data)-len(f.data))
		f.data = append(f.data, rest[:n]...)
		f.cursor.recordBytesAlreadyRead += n
		if n < len(rest) {
			f.hasMore = true
			return false
		}
	}

	f.cursor = SnapshotCursor{keySuffix: append(bytes.Clone(suffix), 0)}
	return true
}

func snapshotRecordHeader(suffix []byte, valueBytes int) []byte {
	head := make([]byte, 0, len(suffix)+2*binary.MaxVarintLen64)
	head = layout.AppendLengthPrefixed(head, suffix)
	return binary.AppendUvarint(head, uint64(valueBytes))
}

// Snapshot implements raft.Storage. It returns only metadata: the index, term and membership of the
// applied state. The code that sends the snapshot reads the data later, from a newer view of the
// store. More entries may have been applied by then, so that code replaces the index with the one
// in its view.
func (l *Log) Snapshot() (*raftpb.Snapshot, error) {
	if l.appliedState.AppliedIndex == 0 {
		// The replica has no data yet. This is the only error that etcd/raft accepts here without
		// panicking.
		return nil, raft.ErrSnapshotTemporarilyUnavailable
	}

	return &raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{
		Index: new(uint64(l.appliedState.AppliedIndex)), Term: new(l.appliedState.AppliedTerm),
		ConfState: proto.Clone(raftpb.EnsureConfState(l.appliedState.ConfState)).(*raftpb.ConfState),
	}}, nil
}

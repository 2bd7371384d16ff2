package store

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store/internal/layout"
)

// CorruptionError describes corrupt data in a store. Group is 0 if the data belongs to no single
// Raft group. The error wraps ErrDamaged.
type CorruptionError struct {
	Group raftcore.GroupID
	File  string
	Key   []byte // key of the corrupt value; nil if unknown
	Err   error
}

func (e *CorruptionError) Error() string { return fmt.Sprintf("%s is corrupt: %v", e.File, e.Err) }

// Unwrap returns ErrDamaged and the cause.
func (e *CorruptionError) Unwrap() []error { return []error{ErrDamaged, e.Err} }

// CorruptFileError marks a KV's error as caused by a corrupt file. Unlike a CorruptionError, it does
// not identify a key or a Raft group, and it keeps the message of its cause.
type CorruptFileError struct {
	File string
	Err  error
}

func (e *CorruptFileError) Error() string { return e.Err.Error() }

// Unwrap returns the cause.
func (e *CorruptFileError) Unwrap() error { return e.Err }

// AsCorruptionError converts an error from reading the data of Raft group g to a CorruptionError.
// It returns nil if err does not indicate corruption.
func AsCorruptionError(g raftcore.GroupID, err error) *CorruptionError {
	var d *CorruptionError
	switch {
	case err == nil:
		return nil
	case errors.As(err, &d):
		return d
	}

	if corrupt, ok := errors.AsType[*CorruptFileError](err); ok {
		return &CorruptionError{Group: g, File: corrupt.File, Err: err}
	}
	if errors.Is(err, ErrDamaged) {
		return &CorruptionError{Group: g, File: "store", Err: err}
	}
	return nil
}

// CorruptionNotifier is a KV that can report corruption. OnCorruption registers f, replacing any
// previous callback. The store calls f, from any goroutine, when a read or a background checksum
// scan finds a corrupt value.
type CorruptionNotifier interface {
	OnCorruption(f func(*CorruptionError))
}

// Mark records on disk that a replica is corrupt and has lost data that it acknowledged. The
// replica must never run again, because it would vote as if it still had that data. Older builds do
// not read marks, so storing a Mark also writes a tombstone that shows the replica as deleted.
//
// The replica's data is not deleted yet, because it may hold the only intact copy of some entries.
// It is kept until the replacement replica is a voter, or until the cluster orders its deletion.
type Mark struct {
	Group   raftcore.GroupID
	Replica raftcore.ReplicaID
	File    string
	Reason  string
}

// corruptMarkTextBytesMax limits the stored length of Mark.File and Mark.Reason, in bytes.
const corruptMarkTextBytesMax = 512

func corruptMarkKey(g raftcore.GroupID) []byte {
	return binary.BigEndian.AppendUint64(layout.NodeRecordKey(layout.KeyKindCorruptMark), uint64(g))
}

// PutCorruptMark adds writes to b that permanently mark a replica as corrupt. Commit b with an
// fsync, after the replica's last write.
func PutCorruptMark(b *Batch, m Mark) {
	v := binary.AppendUvarint(layout.NewBufferWithVersion(64), uint64(m.Replica))
	v = layout.AppendLengthPrefixed(v, m.File[:min(len(m.File), corruptMarkTextBytesMax)])
	v = layout.AppendLengthPrefixed(v, m.Reason[:min(len(m.Reason), corruptMarkTextBytesMax)])
	gone := StoredReplica{Group: m.Group, Replica: m.Replica, IsTombstone: true}
	b.Set(layout.RaftGroupKey(m.Group, layout.KeyKindReplicaIdentity), gone.encode())
	b.Set(corruptMarkKey(m.Group), v)
}

// DeleteCorruptMark deletes the corruption mark of g. Use it together with PutTombstone, which
// deletes the replica's data.
func DeleteCorruptMark(b *Batch, g raftcore.GroupID) { b.Delete(corruptMarkKey(g)) }

// LoadCorruptMarks returns the Mark of every corrupt replica in the store, sorted by Raft group ID.
func LoadCorruptMarks(v View) (marks []Mark, err error) {
	var fault error
	err = v.Scan(layout.NodeRecordKey(layout.KeyKindCorruptMark), layout.NodeRecordKey(layout.KeyKindCorruptMark+1),
		false,
		func(key, value []byte) bool {
			if len(key) != len(corruptMarkKey(0)) {
				fault = fmt.Errorf(
					"%w: cannot read the list of corrupt replicas: "+
						"a database key has an invalid length of %d bytes", ErrDamaged, len(key))
				return false
			}

			d := layout.NewDecoder("corrupt-replica marker", value)
			m := Mark{
				Group:   raftcore.GroupID(binary.BigEndian.Uint64(key[2:])),
				Replica: raftcore.ReplicaID(d.ReadUvarint()),
			}
			m.File, m.Reason = string(d.ReadBytes()), string(d.ReadBytes())
			marks = append(marks, m)
			fault = d.Err()
			return fault == nil
		})
	return marks, errors.Join(err, fault)
}

package store

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/multiraftd/multiraftd/raftcore"
)

// DamageError describes corrupt data in a store. Group is 0 if the data is shared by all groups. It
// wraps ErrDamaged.
type DamageError struct {
	Group raftcore.GroupID
	File  string
	Key   []byte // key of the corrupt value; nil if unknown
	Err   error
}

func (e *DamageError) Error() string { return fmt.Sprintf("%s is corrupt: %v", e.File, e.Err) }

// Unwrap returns ErrDamaged and the cause.
func (e *DamageError) Unwrap() []error { return []error{ErrDamaged, e.Err} }

// AsDamageError converts an error from reading the data of group g to a DamageError. It returns nil
// if err does not indicate corruption.
func AsDamageError(g raftcore.GroupID, err error) *DamageError {
	var d *DamageError
	switch {
	case err == nil:
		return nil
	case errors.As(err, &d):
		return d
	}
	if file := corruptPebbleFile(err); file != "" {
		return &DamageError{Group: g, File: file, Err: err}
	}
	if errors.Is(err, ErrDamaged) {
		return &DamageError{Group: g, File: "store", Err: err}
	}
	return nil
}

// CorruptionNotifier is a KV that detects corruption in the background. It calls f, from any
// goroutine, when a scrub or a read finds a corrupt value. Each call of OnDamage replaces the
// previous f.
type CorruptionNotifier interface {
	OnDamage(f func(*DamageError))
}

// Mark records that a replica is corrupt and has lost data that it acknowledged. The replica must
// never run again, because it would vote as if it still had that data.
//
// A mark is stored as one key in the node key space, and the replica's identity becomes a
// tombstone, so that builds without support for marks do not run it either. The replica's data is
// kept until its replacement is a voter or its deletion is ordered, because until then it may hold
// the only intact copy of some entries.
type Mark struct {
	Group   raftcore.GroupID
	Replica raftcore.ReplicaID
	File    string
	Reason  string
}

// kindCorruptMark is the key kind of a Mark. The group ID follows it.
const kindCorruptMark byte = 'D'

// markTextBytesMax limits the stored length of Mark.File and Mark.Reason, in bytes.
const markTextBytesMax = 512

func corruptMarkKey(g raftcore.GroupID) []byte {
	return binary.BigEndian.AppendUint64(nodeKey(kindCorruptMark), uint64(g))
}

// PutCorruptMark permanently marks a replica as corrupt. Commit b with sync, after the replica's
// last write.
func PutCorruptMark(b *Batch, m Mark) {
	v := binary.AppendUvarint(newVersionedValue(64), uint64(m.Replica))
	v = appendBytes(v, m.File[:min(len(m.File), markTextBytesMax)])
	v = appendBytes(v, m.Reason[:min(len(m.Reason), markTextBytesMax)])
	gone := StoredGroup{Group: m.Group, Replica: m.Replica, Tombstone: true}
	b.Set(groupKey(m.Group, kindIdentity), gone.encode())
	b.Set(corruptMarkKey(m.Group), v)
}

// DeleteCorruptMark deletes the corruption mark of g. Use it together with PutTombstone, which
// deletes the replica's data.
func DeleteCorruptMark(b *Batch, g raftcore.GroupID) { b.Delete(corruptMarkKey(g)) }

// LoadCorruptMarks returns the marks of all corrupt replicas in the store, in ascending group
// order.
func LoadCorruptMarks(v View) (marks []Mark, err error) {
	var fault error
	err = v.Scan(nodeKey(kindCorruptMark), nodeKey(kindCorruptMark+1), false, func(key, value []byte) bool {
		if len(key) != len(corruptMarkKey(0)) {
			fault = fmt.Errorf("%w: cannot read the list of corrupt replicas: a database key has an invalid length of %d bytes", ErrDamaged, len(key))
			return false
		}
		d := newDecoder("corrupt-replica marker", value)
		m := Mark{Group: raftcore.GroupID(binary.BigEndian.Uint64(key[2:])), Replica: raftcore.ReplicaID(d.uvarint())}
		m.File, m.Reason = string(d.bytes()), string(d.bytes())
		marks, fault = append(marks, m), d.err()
		return fault == nil
	})
	return marks, errors.Join(err, fault)
}

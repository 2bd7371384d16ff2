package store

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/multiraftd/multiraftd/raftcore"
)

// DamageError says what of a store is damaged: Group 0 = what all groups share. It wraps ErrDamaged.
type DamageError struct {
	Group raftcore.GroupID
	File  string
	Key   []byte // of the corrupt value; nil = not known
	Err   error
}

func (e *DamageError) Error() string { return fmt.Sprintf("%s is corrupt: %v", e.File, e.Err) }

// Unwrap returns ErrDamaged and the cause.
func (e *DamageError) Unwrap() []error { return []error{ErrDamaged, e.Err} }

// Damage returns what an error of reading a group's values says is damaged; nil = nothing.
func Damage(g raftcore.GroupID, err error) *DamageError {
	var d *DamageError
	switch {
	case err == nil:
		return nil
	case errors.As(err, &d):
		return d
	}
	if file := damagedTable(err); file != "" {
		return &DamageError{Group: g, File: file, Err: err}
	}
	if errors.Is(err, ErrDamaged) {
		return &DamageError{Group: g, File: "store", Err: err}
	}
	return nil
}

// Scrubbing is a KV that finds damage by itself. It calls f from any goroutine when a scrub or a read has found damage to a
// group's values, and the latest f alone.
type Scrubbing interface {
	OnDamage(f func(*DamageError))
}

// Mark says that a replica has lost something that it had acknowledged, and why. It never runs again: it would vote as if it
// still had that.
//
// The mark is one key in the node's space, with the group behind kindDamage, and a tombstone for an identity. So builds that do not
// know marks do not run the replica either. Its values stay until its replacement is a voter, or it is ordered deleted: until
// then they may be the only intact copy of some entries.
type Mark struct {
	Group   raftcore.GroupID
	Replica raftcore.ReplicaID
	File    string
	Reason  string
}

// kindDamage is the kind of a Mark's key.
const kindDamage byte = 'D'

// markTextMax bounds each text of a Mark.
const markTextMax = 512

func markKey(g raftcore.GroupID) []byte {
	return binary.BigEndian.AppendUint64(nodeKey(kindDamage), uint64(g))
}

// PutMark marks a replica for good. Commit it synced, after the last write of the replica.
func PutMark(b *Batch, m Mark) {
	v := binary.AppendUvarint(newValue(64), uint64(m.Replica))
	v = appendBytes(v, m.File[:min(len(m.File), markTextMax)])
	v = appendBytes(v, m.Reason[:min(len(m.Reason), markTextMax)])
	gone := StoredGroup{Group: m.Group, Replica: m.Replica, Tombstone: true}
	b.Set(groupKey(m.Group, kindIdentity), gone.encode())
	b.Set(markKey(m.Group), v)
}

// DropMark goes with the replica's values: see PutTombstone.
func DropMark(b *Batch, g raftcore.GroupID) { b.Delete(markKey(g)) }

// Marks returns the marks in the store by ascending group.
func Marks(v View) (marks []Mark, err error) {
	var fault error
	err = v.Scan(nodeKey(kindDamage), nodeKey(kindDamage+1), false, func(key, value []byte) bool {
		if len(key) != len(markKey(0)) {
			fault = fmt.Errorf("%w: cannot read the list of corrupt replicas: a database key has an invalid length of %d bytes", ErrDamaged, len(key))
			return false
		}
		d := decode("corrupt-replica marker", value)
		m := Mark{Group: raftcore.GroupID(binary.BigEndian.Uint64(key[2:])), Replica: raftcore.ReplicaID(d.uvarint())}
		m.File, m.Reason = string(d.bytes()), string(d.bytes())
		marks, fault = append(marks, m), d.err()
		return fault == nil
	})
	return marks, errors.Join(err, fault)
}

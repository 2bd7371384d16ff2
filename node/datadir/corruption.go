package datadir

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/store/disk"
)

// A node refuses to run in two cases of corruption:
//
//   - Its replica of the metadata Raft group is corrupt. That replica cannot be replaced, because a
//     replacement needs a new replica ID, and a metadata replica's ID is always the node ID.
//   - Data that all Raft groups share is corrupt.
//
// Corruption in any other Raft group stops only the affected replica, which is replaced
// automatically.

// WithReplacementHint adds the commands for replacing the node to a corruption error. Other
// errors are returned unchanged.
func WithReplacementHint(err error, id raftcore.NodeID) error {
	if !errors.Is(err, store.ErrDamaged) {
		return err
	}

	name := fmt.Sprint(id)
	hint := ""
	if id == 0 { // the node ID is unknown, because it was part of the corrupt data
		name = "ID"
		hint = " (to find this node's ID, look for the node that mrctl cluster status shows as down)"
	}

	return fmt.Errorf("%w. If files were moved, put them back. If the directory is a copy, copy the original "+
		"again into an empty directory. Otherwise restore a backup if this is the only node, or replace this node: "+
		"run mrctl node remove %s --force%s, then multiraftd start --data-dir NEW_DIR --client-addr HOST:PORT "+
		"--peer-addr HOST:PORT --http-addr HOST:PORT --join ADDR, with this node's other settings, "+
		"such as --kafka-addr%s", err, name, hint, lostTailHint(err))
}

func lostTailHint(err error) string {
	if !errors.Is(err, disk.ErrLostTail) {
		return ""
	}
	return ". Replacing the node needs an intact majority, and loses its partitions with replication factor 1. " +
		"To give up only the missing writes instead, stop all nodes, and run multiraftd recover --data-dir DIR"
}

// CheckMetadataIntact returns a *StorageError if the metadata replica is marked as corrupt.
func CheckMetadataIntact(kv store.KV, id raftcore.NodeID) error {
	v, err := kv.View()
	if err != nil {
		return err
	}

	marks, err := store.LoadCorruptMarks(v)
	if err := errors.Join(err, v.Close()); err != nil {
		return &StorageError{WithReplacementHint(err, id)}
	}

	i := slices.IndexFunc(marks, func(m store.Mark) bool { return m.Group == raftcore.MetadataGroup })
	if i < 0 {
		return nil
	}

	damage := &store.CorruptionError{
		Group: raftcore.MetadataGroup,
		File:  marks[i].File,
		Err:   errors.New(cmp.Or(marks[i].Reason, "unknown")),
	}

	return &StorageError{
		WithReplacementHint(fmt.Errorf("cannot start this node's replica of the metadata Raft group: %w", damage),
			id),
	}
}

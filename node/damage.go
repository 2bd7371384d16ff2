package node

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// A node stays out when something is damaged that all its groups share, or its replica of the metadata group, whose id is the
// node's own: it can't get another one. Damage to other groups takes out their replicas here, which are replaced by themselves
// (router/dispatch/damage.go).

// withRemedy adds to an error that speaks of damage what to type.
func withRemedy(err error, id raftcore.NodeID) error {
	if !errors.Is(err, store.ErrDamaged) {
		return err
	}
	name, hint := fmt.Sprint(id), ""
	if id == 0 { // what is damaged would have said it
		name, hint = "ID", " (to find this node's ID, look for the node that mrctl cluster status shows as down)"
	}
	return fmt.Errorf("%w. Replace this node: run mrctl node remove %s --force%s, then multiraftd start --data-dir NEW_DIR --client-addr HOST:PORT --peer-addr HOST:PORT --http-addr HOST:PORT --join ADDR", err, name, hint)
}

// checkMarks refuses a store whose replica of the metadata group is damaged.
func checkMarks(kv store.KV, id raftcore.NodeID) error {
	v, err := kv.View()
	if err != nil {
		return err
	}
	marks, err := store.Marks(v)
	if err := errors.Join(err, v.Close()); err != nil {
		return &StorageError{withRemedy(err, id)}
	}
	i := slices.IndexFunc(marks, func(m store.Mark) bool { return m.Group == raftcore.MetadataGroup })
	if i < 0 {
		return nil
	}
	damage := &store.DamageError{Group: raftcore.MetadataGroup, File: marks[i].File, Err: errors.New(cmp.Or(marks[i].Reason, "unknown"))}
	return &StorageError{withRemedy(fmt.Errorf("cannot start this node's replica of the metadata Raft group: %w", damage), id)}
}

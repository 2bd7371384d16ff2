package datadir

import (
	"crypto/rand"
	"errors"

	"github.com/multiraftd/multiraftd/internal/lineage"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// NextStart records a new start of the node and returns the updated identity. It increments the
// start number (a restart counter), generates a random boot ID, and fsyncs both to kv. Peers use
// the two values to detect a node that runs on an old copy of its data directory.
func NextStart(kv store.KV, self store.Node) (store.Node, error) {
	bootID := make([]byte, lineage.IDBytes)
	if _, err := rand.Read(bootID); err != nil {
		return self, err
	}
	self.SetStart(self.LatestStart().Next(bootID))
	b := new(store.Batch)
	store.PutNodeRecord(b, self)
	return self, kv.Commit(b, true)
}

// LoadIdentity reads the node's identity from its store, and reports whether the store has one. id is
// the configured node ID, or 0, and appears only in errors.
func LoadIdentity(kv store.KV, id raftcore.NodeID) (self store.Node, isStored bool, err error) {
	v, err := kv.View()
	if err != nil {
		return store.Node{}, false, err
	}

	self, isStored, err = store.LoadNodeRecord(v)
	if err := errors.Join(err, v.Close()); err != nil {
		return store.Node{}, false, &DataError{WithReplacementHint(err, id).Error()}
	}
	return self, isStored, nil
}

package datadir

import (
	"errors"
	"log/slog"
	"slices"

	"github.com/multiraftd/multiraftd/internal/usertext"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/acl"
	"github.com/multiraftd/multiraftd/raftcore/metadata"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// NeedsUpgrade reports whether dir has a store that a build before raftcore.OldestRunningVersion may
// still open. Open ends that.
func NeedsUpgrade(dir string) (bool, error) {
	if v, err := readVersionFile(dir); err != nil || v >= raftcore.OldestRunningVersion {
		return false, err
	}
	return HasStore(dir), nil
}

// RaiseFormat commits raftcore.OldestRunningVersion as the format of an older store from Open, and
// returns the updated identity.
func RaiseFormat(kv store.KV, self store.Node, log *slog.Logger) (store.Node, error) {
	from := self.Version()
	if from >= raftcore.OldestRunningVersion {
		return self, nil
	}

	meta, err := LoadMetadata(kv)
	if err != nil {
		return self, &StorageError{WithReplacementHint(err, self.NodeID)}
	}

	// Earlier versions matched a certificate only by its common name.
	for _, r := range meta.Access().Rules().List() {
		if _, ok := acl.DistinguishedNameOf(r.Principal); ok && metadata.ReasonACLNeverMatches(r) == "" {
			log.Warn("an ACL for a distinguished name begins to apply with this upgrade: "+
				"if you do not want it, run mrctl acl remove", "acl", usertext.Printable(r.String()))
		}
	}

	b := new(store.Batch)
	store.PutFormatVersion(b, raftcore.OldestRunningVersion)
	if err := kv.Commit(b, true); err != nil {
		return self, &StorageError{err}
	}

	self.Format = uint32(raftcore.OldestRunningVersion)
	log.Info("upgraded the data directory: the release that wrote it cannot open it any more",
		"from_version", from, "version", self.Version())
	return self, nil
}

// LoadMetadata returns the cluster metadata that the node has applied.
func LoadMetadata(kv store.KV) (_ *metadata.State, err error) {
	v, err := kv.View()
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, v.Close()) }()

	replicas, err := store.LoadReplicas(v)
	i := slices.IndexFunc(replicas, func(r store.StoredReplica) bool { return r.Group == raftcore.MetadataGroup })
	if err != nil || i < 0 {
		return metadata.EmptyState(), err
	}

	m, err := metadata.Open(v, store.StateMachineKeyPrefix(raftcore.MetadataGroup, replicas[i].KeyGeneration))
	if err != nil {
		return nil, err
	}
	return m.State(), nil
}

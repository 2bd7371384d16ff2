package node

import (
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/google/uuid"

	"github.com/multiraftd/multiraftd/internal/portable"
	"github.com/multiraftd/multiraftd/internal/safetycopy"
	"github.com/multiraftd/multiraftd/proto/lineage"
	raftv1 "github.com/multiraftd/multiraftd/proto/multiraft/raft/v1"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/store/disk"
	"github.com/multiraftd/multiraftd/raftcore/store/engine"
)

// Subdirectories of the data directory. storeDir holds the key-value store. journalDir holds the
// journal: append-only segment files of Raft log entries.
const (
	storeDir   = "store"
	journalDir = "journal"
)

// storeLockFile is the file in storeDir that Pebble locks while the store is open.
const storeLockFile = "LOCK"

// ignoredDirEntryPatterns match file names that the node tolerates in its data directory, because
// the file system creates them. A mount point may contain fsck results and snapshot directories.
// NFS renames a file that is deleted while open to .nfs followed by a number.
var ignoredDirEntryPatterns = []string{"lost+found", ".snapshot", ".snapshots", ".snap", ".zfs", ".nfs*"}

func isCreatedByFileSystem(name string) bool {
	return portable.IsFinderFile(name) || slices.ContainsFunc(ignoredDirEntryPatterns, func(pattern string) bool {
		prefix, open := strings.CutSuffix(pattern, "*")
		return name == pattern || open && strings.HasPrefix(name, prefix)
	})
}

// openStore opens the store in a data directory that has passed checkDataDir. It returns a
// *DataError or *StorageError on failure. It sets the directories, sizes and loggers of o.
//
// It first locks out the builds before raftcore.OldestRunningVersion, which cannot read what this
// build writes.
func openStore(cfg Config, b memoryBudget, o disk.PebbleOptions) (store.KV, error) {
	if cfg.KV != nil {
		return cfg.KV, nil
	}
	if err := makeDurableDir(cfg.DataDir); err != nil {
		return nil, &DataError{fmt.Sprintf("cannot create the data directory: %v%s", err, ownerHint(err))}
	}
	if err := raiseVersionFile(cfg.DataDir, raftcore.OldestRunningVersion); err != nil {
		return nil, &DataError{fmt.Sprintf("cannot write the version file in the data directory: %v", err)}
	}

	// If the disk cannot be measured, the segments get their default size. The disk monitor logs
	// the error.
	if _, total, err := freeSpace(cfg.DataDir); err == nil {
		o.SegmentBytes = engine.SegmentBytesForDisk(total)
	}

	o.Dir, o.JournalDir = filepath.Join(cfg.DataDir, storeDir), filepath.Join(cfg.DataDir, journalDir)
	o.MemtableBytes, o.CacheBytes = b.memtableBytes, int64(b.blockCacheBytes)
	o.OnMissingTail = func(warning string) { cfg.Logger.Warn(warning) }
	o.Logf = func(format string, args ...any) {
		cfg.Logger.Warn("the storage engine logged a message", "says", fmt.Sprintf(format, args...))
	}

	kv, err := disk.Open(o)
	if err != nil {
		return nil, storeOpenError(err, cfg.DataDir, cfg.ID)
	}
	return kv, nil
}

// ownerHint names the user that needs access, which is hard to find out in a container.
func ownerHint(err error) string {
	if !errors.Is(err, os.ErrPermission) || os.Geteuid() < 0 {
		return ""
	}
	return fmt.Sprintf("; the node runs as user %d, so make that user the owner of the parent directory", os.Geteuid())
}

// storeOpenError converts an error from opening the store to a *DataError or *StorageError.
func storeOpenError(err error, dir string, id raftcore.NodeID) error {
	switch {
	case errors.Is(err, store.ErrLocked):
		return &DataError{fmt.Sprintf("data directory %s is in use by another process", dir)}
	case errors.Is(err, store.ErrForeignDirectory), errors.Is(err, store.ErrNewerFormat):
		return &DataError{fmt.Sprintf("cannot use data directory %s: %v", dir, err)}
	}
	return &StorageError{withNodeReplacementHint(fmt.Errorf("cannot open the store in %s: %w", dir, err), id)}
}

// makeDurableDir creates dir and any missing parents with mode 0700, and fsyncs each parent.
// Otherwise a power loss could remove the directory together with the fsynced files in it.
func makeDurableDir(dir string) error {
	var parents []string
	for d := filepath.Clean(dir); ; d = filepath.Dir(d) {
		if _, err := os.Stat(d); err == nil {
			break
		} else if !errors.Is(err, os.ErrNotExist) || d == filepath.Dir(d) { // a Windows drive may be missing
			return err
		}
		parents = append(parents, filepath.Dir(d))
	}

	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}

	for _, p := range parents {
		if err := portable.SyncDir(p); err != nil {
			return err
		}
	}
	return nil
}

// checkDataDir rejects a directory that contains unrelated files, so that the node never writes to
// a mistyped path.
func checkDataDir(dir string) error {
	names, err := os.ReadDir(dir)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return &DataError{fmt.Sprintf("cannot read the data directory: %v", err)}
	}

	for _, n := range names {
		if !isAllowedInDataDir(n.Name()) {
			return &DataError{
				fmt.Sprintf("%s is not a data directory of multiraftd: it contains the unexpected file %q; "+
					"use an empty or new directory", dir, n.Name()),
			}
		}
	}

	return checkVersionFile(dir)
}

// isAllowedInDataDir reports whether a data directory may contain a file or directory with this
// name.
func isAllowedInDataDir(name string) bool {
	return slices.Contains([]string{
		storeDir, journalDir, disk.SealedDirName, reserveFileName, clusterVersionFileName, exclusionMarkerFileName,
	}, name) ||
		strings.HasPrefix(name, safetycopy.Prefix) || isCreatedByFileSystem(name)
}

// loadIdentity reads the node's identity from the store and checks it against cfg. For an empty
// store it returns a new identity. It writes nothing.
func loadIdentity(kv store.KV, cfg Config) (store.Node, error) {
	v, err := kv.View()
	if err != nil {
		return store.Node{}, err
	}

	self, ok, err := store.LoadNodeRecord(v)
	if err := errors.Join(err, v.Close()); err != nil {
		return store.Node{}, &DataError{withNodeReplacementHint(err, cfg.ID).Error()}
	}
	return resolveIdentity(self, ok, cfg)
}

// resolveIdentity checks the stored identity self against cfg. If the store has no identity
// (isStored is false), it returns a new one.
func resolveIdentity(self store.Node, isStored bool, cfg Config) (store.Node, error) {
	if cfg.BootstrapOrJoin {
		if isStored {
			return self, nil
		}
		cfg = cfg.chooseBootstrapOrJoin()
	}

	if self.NodeID == 0 && cfg.ID != 0 && len(cfg.Join) > 0 {
		return store.Node{}, &UsageError{
			[]string{
				fmt.Sprintf("--node-id %d cannot be combined with --join: "+
					"the cluster assigns the ID of a joining node, so remove --node-id", cfg.ID),
			},
		}
	}

	set := FormatBootstrap(cfg.Bootstrap)
	if !isStored {
		if set == "" && len(cfg.Join) == 0 {
			return store.Node{}, &UsageError{
				[]string{
					"the data directory is empty: set --bootstrap to create a new cluster, " +
						"or --join to join an existing one",
				},
			}
		}

		return store.Node{
			Format: uint32(raftcore.OldestRunningVersion), StoreID: uuid.NewString(), NodeID: cfg.ID,
			State: raftv1.StoreState_STORE_STATE_EMPTY, Bootstrap: set,
		}, nil
	}

	// A stored identity without a node ID means that an earlier join was interrupted.
	if self.NodeID == 0 && len(cfg.Join) == 0 {
		return store.Node{}, &UsageError{
			[]string{
				"this node has not finished joining a cluster: " +
					"restart it with --join set to the addresses of nodes in the cluster",
			},
		}
	}

	if cfg.ID != 0 && self.NodeID != 0 && cfg.ID != self.NodeID {
		return store.Node{}, &DataError{
			fmt.Sprintf("this data directory belongs to node %d, not to node %d: "+
				"start with --node-id %d, or correct --data-dir", self.NodeID, cfg.ID, self.NodeID),
		}
	}

	if set != "" && set != self.Bootstrap {
		return store.Node{}, &DataError{
			fmt.Sprintf("this data directory was created with --bootstrap %s, not %s: start with the original list, "+
				"or without --bootstrap. "+
				"If the addresses of most nodes have changed, omit --bootstrap and list their new peer "+
				"addresses in --join", self.Bootstrap, set),
		}
	}

	return self, nil
}

// chooseBootstrapOrJoin resolves Config.BootstrapOrJoin for a node with an empty data directory. If
// the Bootstrap list has the node's peer address, the returned configuration bootstraps a cluster,
// with the node ID from that list. Otherwise the returned configuration joins an existing cluster.
func (c Config) chooseBootstrapOrJoin() Config {
	for _, id := range sortedIDs(c.Bootstrap) {
		if c.Bootstrap[id] == c.advertisedPeerAddr() {
			c.ID = id
			return c
		}
	}

	c.Join = c.joinAddrs()
	c.Bootstrap = nil
	return c
}

// joinAddrs returns the addresses through which the node joins a cluster.
func (c *Config) joinAddrs() []string {
	if !c.BootstrapOrJoin {
		return c.Join
	}
	var addrs []string
	for _, id := range sortedIDs(c.Bootstrap) {
		addrs = append(addrs, c.Bootstrap[id])
	}
	return addrs
}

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

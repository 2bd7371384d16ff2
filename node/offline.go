package node

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/multiraftd/multiraftd/internal/portable"
	"github.com/multiraftd/multiraftd/internal/safetycopy"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/recovery"
	"github.com/multiraftd/multiraftd/raftcore/store"
	"github.com/multiraftd/multiraftd/raftcore/store/disk"
	"github.com/multiraftd/multiraftd/raftcore/store/journal"
)

// OpenOffline opens the store in the data directory of a stopped node. Pass change=true to write to
// the store, which locks out the builds before raftcore.OldestRunningVersion. With change=false, nothing on disk is modified: writes are accepted, but discarded
// when the store is closed. OpenOffline returns the same error types as [Start].
func OpenOffline(dir string, change bool) (store.KV, error) { return openOffline(dir, change, false) }

// OpenForRecovery is like [OpenOffline], but also opens a store whose most recent fsynced writes are missing,
// and reports whether they are. The node of such a store cannot start until [ReadmitOffline] is called.
func OpenForRecovery(dir string, change bool) (kv store.KV, hasLostTail bool, err error) {
	kv, err = openOffline(dir, change, false)
	if hasLostTail = errors.Is(err, disk.ErrLostTail); hasLostTail {
		kv, err = openOffline(dir, change, true)
	}
	return kv, hasLostTail, err
}

func openOffline(dir string, change, acceptLostTail bool) (store.KV, error) {
	if _, err := os.Stat(filepath.Join(dir, storeDir)); err != nil {
		return nil, &DataError{fmt.Sprintf("%s is not a node's data directory: %v", dir, err)}
	}
	if err := checkDataDir(dir); err != nil {
		return nil, err
	}
	if change {
		cfg := Config{DataDir: dir}
		return openStore(cfg.withDefaults(), memoryBudgetFor(0), disk.PebbleOptions{AcceptLostTail: acceptLostTail})
	}

	kv, err := disk.OpenReadOnly(disk.PebbleOptions{
		Dir:            filepath.Join(dir, storeDir),
		JournalDir:     filepath.Join(dir, journalDir),
		OnMissingTail:  warnOffline,
		AcceptLostTail: acceptLostTail,
	})
	if err != nil {
		return nil, storeOpenError(err, dir, 0)
	}
	return kv, nil
}

// warnOffline uses the default logger, because the commands for a stopped node have no other.
func warnOffline(warning string) { slog.Warn(warning) }

// CopyOffline backs up a node's data before a disaster recovery. It copies the data to the
// subdirectory "before-recovery-NAME" of the data directory, and returns the path of the copy.
// Immutable files are hard-linked if the file system supports that. If a copy with the same name
// still holds a store, CopyOffline keeps it, because that copy was made before the recovery changed any data.
//
// The caller must hold the store open with OpenOffline(dir, false), so that no node can modify the
// data during the copy.
func CopyOffline(dir, name string) (to string, err error) {
	to = string(safetycopy.Of(dir, name))
	if _, err := os.Stat(filepath.Join(to, storeDir)); !errors.Is(err, fs.ErrNotExist) {
		return to, err
	}
	if err := safetycopy.Dir(to).RemoveEmptied(); err != nil {
		return to, err
	}

	unfinished := to + ".unfinished"
	if err := errors.Join(os.RemoveAll(unfinished), os.Mkdir(unfinished, 0o700)); err != nil {
		return to, err
	}

	for _, part := range []string{storeDir, journalDir, disk.SealedDirName} {
		if err := copyFiles(filepath.Join(dir, part), filepath.Join(unfinished, part)); err != nil {
			return to, err
		}
	}
	return to, errors.Join(portable.SyncDir(unfinished), os.Rename(unfinished, to), portable.SyncDir(dir))
}

// markRecoveryStarted lets "multiraftd recover" notice later that the node's recovery has been undone. A failure
// is only logged, so that the node can start on a full disk.
func markRecoveryStarted(cfg Config, self store.Node) {
	if cfg.KV != nil || self.Recovery == 0 {
		return
	}
	if err := safetycopy.Of(cfg.DataDir, recovery.RecoveryNumber(self.Recovery).String()).MarkStarted(); err != nil {
		cfg.Logger.Warn("cannot write to the safety copy: do not use it to undo the disaster recovery", "err", err)
	}
}

func copyFiles(from, to string) error {
	names, err := os.ReadDir(from)
	if errors.Is(err, fs.ErrNotExist) {
		// There is nothing to copy. The store creates the directories of the journal and of the sealed
		// files only when it needs them.
		return nil
	}

	if err != nil {
		return err
	}
	if err := os.Mkdir(to, 0o700); err != nil {
		return err
	}

	last := ""
	for _, n := range names {
		if strings.HasSuffix(n.Name(), ".seg") {
			// The journal segment with the highest name is still being appended to, so it must be
			// copied and not hard-linked.
			last = n.Name()
		}
	}

	for _, n := range names {
		// Skip the lock file: closing any descriptor of it would release this process's lock.
		if n.Name() == storeLockFile || n.IsDir() || journal.IsSpareFileName(n.Name()) {
			continue
		}
		immutable := n.Name() != last &&
			slices.Contains([]string{".seg", ".sealed", ".sst", ".blob"}, filepath.Ext(n.Name()))
		if err := copyFile(filepath.Join(from, n.Name()), filepath.Join(to, n.Name()), immutable); err != nil {
			return err
		}
	}

	return portable.SyncDir(to)
}

func copyFile(from, to string, immutable bool) (err error) {
	if immutable && os.Link(from, to) == nil {
		return nil
	}

	source, err := os.Open(from)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, source.Close()) }()

	target, err := os.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}

	_, err = io.Copy(target, source)
	return errors.Join(err, target.Sync(), target.Close())
}

// lastStartInfoFile is the name of the file that holds the settings of the node's latest start (a
// lastStartInfo).
//
// The file is inside storeDir, because older builds refuse a data directory with an unknown
// top-level file. They would report this file, and hide the real problem: that the cluster version
// is too new for them.
const lastStartInfoFile = "last-start.json"

// lastStartInfo holds the identity and settings that a node was last started with. It is saved for
// commands such as "multiraftd recover", which run in another process. The node itself never reads
// it.
type lastStartInfo struct {
	NodeID      raftcore.NodeID `json:"node_id"`
	Bootstrap   string          `json:"bootstrap,omitempty"` // the --bootstrap list; may be empty
	ListenAddrs []string        `json:"listen_addrs"`
	Settings    string          `json:"settings"` // a copy of Config.StartSettings
}

// writeLastStartInfo saves the settings that the node was started with, for "multiraftd recover".
// A failure is only logged, because the node can run without the file.
func (r *registration) writeLastStartInfo() {
	if r.cfg.KV != nil || r.cfg.StartSettings == "" {
		return
	}

	self := r.identity()
	record := lastStartInfo{NodeID: self.NodeID, Bootstrap: self.Bootstrap, Settings: r.cfg.StartSettings}
	for _, l := range r.cfg.listenAddrs() {
		record.ListenAddrs = append(record.ListenAddrs, l.addr)
	}

	text, err := json.Marshal(record)
	if err == nil {
		err = writeFileSynced(filepath.Join(r.cfg.DataDir, storeDir), lastStartInfoFile, string(text))
	}
	if err != nil {
		r.cfg.Logger.Warn("cannot record the node's settings in the data directory: "+
			"multiraftd recover will print incomplete start commands", "err", err)
	}
}

// readLastStartInfo reads the saved settings of the node's latest start. ok is false if the file is
// missing or unreadable, or if a power loss left it incomplete.
func readLastStartInfo(dataDir string) (record lastStartInfo, ok bool) {
	text, err := os.ReadFile(filepath.Join(dataDir, storeDir, lastStartInfoFile))
	if err != nil || json.Unmarshal(text, &record) != nil {
		return lastStartInfo{}, false
	}
	return record, true
}

// StartSettingsOffline returns the text that describes how the node in data directory dir was last
// started (Config.StartSettings). It returns "" if the node recorded no such text.
func StartSettingsOffline(dir string) string {
	record, _ := readLastStartInfo(dir) // if the file is missing, record.Settings is ""
	return record.Settings
}

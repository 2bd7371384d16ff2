package node

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// laterFile stands in the data directory from Version3 on. Builds of Version2 refuse a directory that holds what they do not
// know, before they open, and so change, the store in it. All that they say of it is its name.
const laterFile = "A-NEWER-MULTIRAFTD-WROTE-THIS"

// raiseAfter is for how long all nodes must have been running builds that know a version before the cluster uses it by itself.
const raiseAfter = 24 * time.Hour

// raise keeps builds that do not know a version out of the data directory and off the connections, in this order: what is in
// use here is told to others as soon as they are known to be able to read it.
func (r *registration) raise(v raftcore.Version) error {
	if r.cfg.KV == nil {
		if err := markDataDir(r.cfg.DataDir, v); err != nil {
			return err
		}
	}
	r.peers.RequireVersion(uint32(v))
	r.cfg.Logger.Info("this node now uses a higher cluster version (like Kafka's metadata.version): releases that do not support the new version cannot open this data directory", "version", v)
	return nil
}

// keepRaised makes the fence of an earlier start stand again.
func (r *registration) keepRaised() error {
	v := r.id.Version()
	if !v.Has(raftcore.FeatureVersionedState) {
		return nil
	}
	r.peers.RequireVersion(uint32(v))
	if r.cfg.KV != nil {
		return nil
	}
	return markDataDir(r.cfg.DataDir, v)
}

// markDataDir writes laterFile, durably.
func markDataDir(dir string, v raftcore.Version) error {
	text := fmt.Sprintf("%d\nThe node has used version %[1]d of its cluster, and earlier builds can't read what it has stored since: start it with the build that it had.\n", v)
	path := filepath.Join(dir, laterFile)
	if have, err := os.ReadFile(path); err == nil && string(have) == text {
		return nil
	}
	return writeSynced(dir, laterFile, text)
}

// writeSynced writes a file in dir durably.
func writeSynced(dir, name, text string) error {
	f, err := os.OpenFile(filepath.Join(dir, name), os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	_, err = f.WriteString(text)
	if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	return syncDir(dir)
}

func syncDir(dir string) error {
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

// markedVersion returns what laterFile says; 0 = there is none, or it was being written when the power went, and the store's format tells.
func markedVersion(dir string) (v raftcore.Version, err error) {
	text, err := os.ReadFile(filepath.Join(dir, laterFile))
	if errors.Is(err, os.ErrNotExist) {
		return 0, nil
	}
	if err != nil {
		return 0, &DataError{fmt.Sprintf("cannot read the version file in the data directory: %v", err)}
	}
	if _, err := fmt.Sscanf(string(text), "%d\n", &v); err != nil {
		return 0, nil
	}
	return v, nil
}

// checkMark refuses a directory that a later build has used: by the file alone, since a store that is opened is changed.
func checkMark(dir string) error {
	v, err := markedVersion(dir)
	if v > raftcore.VersionKnown {
		return &DataError{fmt.Sprintf("cannot use data directory %s: %v", dir, &raftcore.NewerError{What: "the stored data", Has: v})}
	}
	return err
}

// known says since when the node has been running builds that know what this one knows.
func known(self store.Node, now time.Time) store.Known {
	if self.Known.Version == raftcore.VersionKnown && self.Known.Since <= now.Unix() {
		return self.Known
	}
	return store.Known{Version: raftcore.VersionKnown, Since: now.Unix()}
}

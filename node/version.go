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

// clusterVersionFileName is the name of the file in the data directory that records the cluster
// version. The file exists from cluster version 3 on. It also locks out builds that support only
// version 2, because they refuse a data directory with an unknown file before they modify the
// store. Their error message shows only the file's name, so the name itself explains the problem.
const clusterVersionFileName = "A-NEWER-MULTIRAFTD-WROTE-THIS"

// clusterVersionUpgradeDelay is how long all nodes must have supported a cluster version before the
// cluster adopts it automatically.
const clusterVersionUpgradeDelay = 24 * time.Hour

// raiseClusterVersion locks out builds that do not support cluster version v. It first marks the
// data directory, and then makes the transport reject such builds as peers. The order matters,
// because the node announces the version to its peers as soon as they are known to support it.
func (r *registration) raiseClusterVersion(v raftcore.Version) error {
	if r.cfg.KV == nil {
		if err := writeVersionFile(r.cfg.DataDir, v); err != nil {
			return err
		}
	}
	r.writeLastStartInfo(v)
	r.peerTransport.RequireClusterVersion(uint32(v))
	r.cfg.Logger.Info("this node now uses a higher cluster version (like Kafka's metadata.version): releases that do not support the new version cannot open this data directory", "version", v)
	return nil
}

// enforceStoredClusterVersion reapplies the stored cluster version after a restart, so that older
// builds can neither connect as peers nor open the data directory.
func (r *registration) enforceStoredClusterVersion() error {
	v := r.advertisedIdentity.Version()
	if !v.Has(raftcore.FeatureVersionedState) {
		return nil
	}
	r.peerTransport.RequireClusterVersion(uint32(v))
	if r.cfg.KV != nil {
		return nil
	}
	r.writeLastStartInfo(v)
	return writeVersionFile(r.cfg.DataDir, v)
}

// writeVersionFile writes and fsyncs clusterVersionFileName.
func writeVersionFile(dir string, v raftcore.Version) error {
	text := fmt.Sprintf("%d\nThe node has used version %[1]d of its cluster, and earlier builds can't read what it has stored since: start it with the build that it had.\n", v)
	path := filepath.Join(dir, clusterVersionFileName)
	if have, err := os.ReadFile(path); err == nil && string(have) == text {
		return nil
	}
	return writeFileSynced(dir, clusterVersionFileName, text)
}

// writeFileSynced writes a file in dir durably.
func writeFileSynced(dir, name, text string) error {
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

// readVersionFile returns the cluster version that the data directory's version file records. It
// returns 0 if the file is missing, or if a power loss left it incomplete. In that case only the
// format version inside the store protects the data from older builds.
func readVersionFile(dir string) (v raftcore.Version, err error) {
	text, err := os.ReadFile(filepath.Join(dir, clusterVersionFileName))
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

// checkVersionFile rejects a directory that a newer build has used. It reads only
// clusterVersionFileName, because opening the store would modify it.
func checkVersionFile(dir string) error {
	v, err := readVersionFile(dir)
	if v > raftcore.LatestSupportedVersion {
		return &DataError{fmt.Sprintf("cannot use data directory %s: %v", dir, &raftcore.NewerVersionError{Operation: "the stored data", RequiredVersion: v})}
	}
	return err
}

// highestSupportedVersion returns the highest cluster version that this build supports. The result
// also holds the time when this node first ran a build that supports that version.
func highestSupportedVersion(self store.Node, now time.Time) store.Known {
	if self.Known.Version == raftcore.LatestSupportedVersion && self.Known.Since <= now.Unix() {
		return self.Known
	}
	return store.Known{Version: raftcore.LatestSupportedVersion, Since: now.Unix()}
}

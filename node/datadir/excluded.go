package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/multiraftd/multiraftd/internal/portable"
	"github.com/multiraftd/multiraftd/raftcore/store/disk"
)

// exclusionMarkerFileName marks the data directory of a node that a disaster recovery has removed
// from the cluster. A node refuses to start on such a directory.
//
// Without the marker, the removed nodes could restart while the recovered nodes are down, and form
// a majority of the old cluster. They would then acknowledge records that the recovered cluster
// never gets.
const exclusionMarkerFileName = "EXCLUDED-BY-RECOVERY"

// ExclusionRemedy is the advice for the operator of an excluded node.
const ExclusionRemedy = "Start a replacement with --join on an empty data directory. " +
	"If the recovery used this node's report, keep this directory, because it may have the only copy of some " +
	"partitions. Recovering them needs an undo, which discards all writes since the recovery: save those first " +
	"with mrctl consume TOPIC --partition N (see docs/disaster-recovery.md)"

// MarkExcluded durably records that a disaster recovery has excluded the node from its cluster.
func MarkExcluded(dir, reason string) error {
	return writeFileSynced(dir, exclusionMarkerFileName, reason+"\n")
}

// CheckNotExcluded returns a *DataError if a disaster recovery has excluded the node from
// its cluster. A marker file in the data directory dir records the exclusion.
func CheckNotExcluded(dir string) error {
	if _, err := os.Stat(filepath.Join(dir, exclusionMarkerFileName)); errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return &DataError{fmt.Sprintf("cannot read the data directory: %v", err)}
	}

	return &DataError{
		fmt.Sprintf("this node cannot rejoin the cluster, because a disaster recovery (multiraftd recover) excluded "+
			"it. The exclusion is recorded in data directory %s, in the file %s. %s",
			dir, exclusionMarkerFileName, ExclusionRemedy),
	}
}

// Readmit lets a node start again on a data directory that an earlier disaster recovery
// excluded from the cluster, or that has lost recent writes. Call it after a new recovery has been applied to
// the directory.
func Readmit(dir string) error {
	err := disk.ClearLostTail(disk.PebbleOptions{Dir: filepath.Join(dir, StoreDir)})
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}

	if err := os.Remove(filepath.Join(dir, exclusionMarkerFileName)); errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	return portable.SyncDir(dir)
}

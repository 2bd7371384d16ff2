package node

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
// from the cluster. A node refuses to start on such a directory. Older builds refuse it too,
// because they reject unknown files.
//
// Without the marker, the removed nodes could restart while the recovered nodes are down, and form
// a majority of the old cluster. They would then acknowledge records that the recovered cluster
// never gets.
const exclusionMarkerFileName = "EXCLUDED-BY-RECOVERY"

const exclusionRemedy = "Start a replacement with --join on an empty data directory. " +
	"If the recovery used this node's report, keep this directory, because it may have the only copy of some " +
	"partitions. Recovering them needs an undo, which discards all writes since the recovery: save those first " +
	"with mrctl consume TOPIC --partition N (see docs/disaster-recovery.md)"

// markExcludedAndStopNode marks the data directory as excluded from the cluster, and stops the
// node with an error. It is called when a peer reports that a disaster recovery has rebuilt the
// cluster without this node's data.
func (r *registration) markExcludedAndStopNode(peer uint64) {
	reason := fmt.Sprintf("node %d reports that the cluster was recovered without this data directory (%s) in a "+
		"disaster recovery. This node is no longer part of the cluster and "+
		"must not be started again. %s", peer, r.cfg.DataDir, exclusionRemedy)
	if r.cfg.KV == nil {
		if err := writeFileSynced(r.cfg.DataDir, exclusionMarkerFileName, reason+"\n"); err != nil {
			reason += fmt.Sprintf(". The node also failed to mark its data directory as excluded from the cluster: %v",
				err)
		}
	}
	r.fail(&DataError{reason})
}

// checkNotExcludedByRecovery returns a *DataError if a disaster recovery has excluded the node from
// its cluster. A marker file in the data directory dir records the exclusion.
func checkNotExcludedByRecovery(dir string) error {
	if _, err := os.Stat(filepath.Join(dir, exclusionMarkerFileName)); errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return &DataError{fmt.Sprintf("cannot read the data directory: %v", err)}
	}

	return &DataError{
		fmt.Sprintf("this node cannot rejoin the cluster, because a disaster recovery (multiraftd recover) excluded "+
			"it. The exclusion is recorded in data directory %s, in the file %s. %s",
			dir, exclusionMarkerFileName, exclusionRemedy),
	}
}

// ReadmitOffline lets a node start again on a data directory that an earlier disaster recovery
// excluded from the cluster, or that has lost recent writes. Call it after a new recovery has been applied to
// the directory.
func ReadmitOffline(dir string) error {
	err := disk.ClearLostTail(disk.PebbleOptions{Dir: filepath.Join(dir, storeDir)})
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

package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"github.com/multiraftd/multiraftd/internal/usertext"
	"github.com/multiraftd/multiraftd/node"
	"github.com/multiraftd/multiraftd/node/datadir"
	"github.com/multiraftd/multiraftd/raftcore/recovery"
)

// interruptedError means that an earlier run has written the recovery to the store, but has not readmitted the node.
type interruptedError struct {
	*node.DataError
	result recoveryJSON
}

func (e *interruptedError) Unwrap() error { return e.DataError }

func (o *recoverOptions) checkNotInterrupted(report *recovery.Report) error {
	number := report.RecoveryNumber.String()
	dir := datadir.SafetyCopyOf(o.dataDir, number)
	if isInterrupted, err := dir.IsInterrupted(); err != nil || !isInterrupted {
		return err
	}

	reason := fmt.Sprintf("recovery %s was interrupted on this node. To finish it, run: %s",
		number, usertext.Command("multiraftd recover --data-dir %s --apply", o.dataDir))
	return &interruptedError{&node.DataError{Reason: reason}, recoveryJSON{
		Cluster: report.ClusterID, Node: report.Node, Applied: true, Recovery: number, SafetyCopy: string(dir),
	}}
}

// finishInterrupted completes a recovery. The plan is no longer known, so the lists of the JSON output are null.
func (r *disasterRecovery) finishInterrupted(result recoveryJSON, stdout io.Writer) error {
	if err := errors.Join(r.syncAndReadmit(result), chownContentsToDirOwner(r.dataDir)); err != nil {
		return err
	}

	fmt.Fprintf(r.out, "Finished the interrupted recovery %s on node %d. The first run listed what it loses.\n"+
		"Apply it on the other surviving nodes with the original reports, and then start the nodes.\n",
		result.Recovery, result.Node)
	if r.outputFormat == "json" {
		return json.NewEncoder(stdout).Encode(result)
	}
	return nil
}

func (r *disasterRecovery) syncAndReadmit(result recoveryJSON) error {
	// The first run may have been killed before its fsync.
	kv, _, err := datadir.OpenForRecovery(r.dataDir, true)
	if err != nil {
		return err
	}
	if err := kv.Close(); err != nil {
		return err
	}
	return r.readmit(datadir.SafetyCopy(result.SafetyCopy))
}

func (r *disasterRecovery) readmit(safetyCopy datadir.SafetyCopy) error {
	if err := datadir.Readmit(r.dataDir); err != nil {
		return err
	}
	return safetyCopy.EndApply()
}

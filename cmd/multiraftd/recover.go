package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/multiraftd/multiraftd/cmd/internal/cliutil"
	"github.com/multiraftd/multiraftd/node"
	"github.com/multiraftd/multiraftd/node/datadir"
	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/recovery"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// recoverOptions holds the flags of "multiraftd recover".
type recoverOptions struct {
	dataDir          string
	reportOutputPath string
	peerReportPaths  []string
	lostNodeIDs      []string
	applyChanges     bool
	outputFormat     string
	stdin            io.Reader
}

func recoverCommand() *cobra.Command {
	var o recoverOptions
	cmd := &cobra.Command{
		Use:   "recover",
		Short: "Recover a cluster whose partitions have permanently lost a majority of their replicas",
		Long: "Recover a cluster whose partitions have permanently lost a majority of their replicas. Stop all\n" +
			"nodes first, then run the command on each surviving data directory.\n\n" +
			"Without --apply, the command changes nothing. It lists the affected partitions and the\n" +
			"transactions that would be aborted, and prints the next command to run.\n\n" +
			"With --apply, it prints the same lists. The most recent surviving replica of each affected partition\n" +
			"becomes its only replica. Records stored only on the lost disks are gone, even acknowledged ones.\n\n" +
			"Do not use this command if every partition still has a majority of its replicas on intact\n" +
			"disks. Start the nodes with those disks instead, which loses no data.",
		Args: cobra.NoArgs,
		Example: `  # Show what a recovery would do.
  multiraftd recover --data-dir /var/lib/multiraftd/data

  # Recover from this node alone, after the disks of nodes 2 and 3 were lost.
  multiraftd recover --data-dir /var/lib/multiraftd/data --lost 2,3 --apply`,
	}

	cmd.Flags().StringVar(&o.dataDir, "data-dir", "", "the node's data `directory`")
	cmd.Flags().StringVar(&o.reportOutputPath, "report", "",
		"write a report of this node's replicas to `file`; pass that file to --reports on the other surviving "+
			"nodes; with -, print only the report")
	cmd.Flags().StringSliceVar(&o.peerReportPaths, "reports", nil,
		"report `files` written by the other surviving nodes, separated by commas; - reads standard input")
	cmd.Flags().StringSliceVar(&o.lostNodeIDs, "lost", nil,
		"IDs of the `nodes` whose disks are permanently lost, such as 2,3; never start these nodes again")
	cmd.Flags().BoolVar(&o.applyChanges, "apply", false,
		"perform the recovery instead of a dry run; a copy of this node's data is saved first")
	cmd.Flags().StringVarP(&o.outputFormat, "output", "o", "text",
		"output `format`: text or json; with json, the text goes to standard error")
	cliutil.RequireFlags(cmd, "data-dir")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if err := cliutil.ExpandHomeInPaths(&o.dataDir, &o.reportOutputPath); err != nil {
			return err
		}

		o.stdin = cmd.InOrStdin()
		return o.run(cmd.Context(), cmd.OutOrStdout(), cmd.ErrOrStderr())
	}
	return cmd
}

func (o *recoverOptions) run(ctx context.Context, out, stderr io.Writer) error {
	if o.outputFormat != "text" && o.outputFormat != "json" {
		return usageErrorf("--output must be text or json, not %q", o.outputFormat)
	}

	lost, err := parseNodeIDs(o.lostNodeIDs)
	if err != nil {
		return err
	}

	if o.reportOutputPath == standardStream {
		return o.printReport(out)
	}

	r := &disasterRecovery{recoverOptions: o, out: out, reportPathByNode: map[raftcore.NodeID]string{}}
	if o.outputFormat == "json" {
		r.out = stderr
	}

	err = r.prepareRecoveryPlan(ctx, lost)
	if interrupted, ok := errors.AsType[*interruptedError](err); ok && o.applyChanges {
		return r.finishInterrupted(interrupted.result, out)
	}
	if err != nil {
		return err
	}

	if o.applyChanges {
		r.printLosses()
		if err := errors.Join(r.applyRecoveryPlan(), chownContentsToDirOwner(r.dataDir)); err != nil {
			return err
		}
		r.printRecoveryResult()
	}

	if o.outputFormat == "json" {
		return r.printJSON(out)
	}
	return nil
}

// chownContentsToDirOwner gives everything under dir the same owner as dir. The command may run as
// root while the node runs as another user. Any other user can neither give files away nor read all
// of a volume that root owns, as on Kubernetes.
func chownContentsToDirOwner(dir string) error {
	if os.Geteuid() != 0 {
		return nil
	}

	return filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		return copyFileOwner(dir, path)
	})
}

// prepareRecoveryPlan opens the data directory read-only and computes the disaster recovery plan.
// In a dry run, it prints the plan. With --apply, it checks the preconditions and backs up the data
// directory.
func (r *disasterRecovery) prepareRecoveryPlan(ctx context.Context, lostNodes []raftcore.NodeID) (err error) {
	kv, hasLostTail, err := datadir.OpenForRecovery(r.dataDir, false)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, kv.Close()) }()

	r.localRecoveryReport, err = r.buildReport(kv, hasLostTail)
	if err != nil {
		return err
	}

	all, err := r.collectRecoveryReports()
	if err != nil {
		return err
	}

	r.recoveryPlan, err = recovery.BuildPlan(all, lostNodes)
	if err != nil {
		return &node.DataError{Reason: err.Error()}
	}
	if !r.applyChanges {
		r.printRecoveryPlan()
		return nil
	}
	if err := r.checkRecoveryPreconditions(ctx); err != nil {
		return err
	}

	r.dataDirBackupPath, err = datadir.MakeSafetyCopy(r.dataDir, r.recoveryPlan.RecoveryNumber.String())
	return err
}

func parseNodeIDs(words []string) (nodes []raftcore.NodeID, err error) {
	for _, w := range words {
		id, err := strconv.ParseUint(strings.TrimSpace(w), 10, 64)
		if err != nil || id == 0 {
			return nil, usageErrorf("--lost must list node IDs such as 2,3, not %q", w)
		}
		if !slices.Contains(nodes, raftcore.NodeID(id)) {
			nodes = append(nodes, raftcore.NodeID(id))
		}
	}
	return nodes, nil
}

// applyRecoveryPlan writes the changes of the disaster recovery plan to this node's store in one
// atomic batch.
func (r *disasterRecovery) applyRecoveryPlan() (err error) {
	kv, _, err := datadir.OpenForRecovery(r.dataDir, true)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, kv.Close()) }()

	v, err := kv.View()
	if err != nil {
		return err
	}

	self, _, err := store.LoadNodeRecord(v)
	if err := errors.Join(err, v.Close()); err != nil {
		return err
	}

	if self.Start != r.localRecoveryReport.NodeStartCount {
		return &node.DataError{
			Reason: fmt.Sprintf("node %d was started while the recovery was being prepared: run the same command again",
				self.NodeID),
		}
	}

	b := new(store.Batch)
	if err := r.recoveryPlan.AddWritesToBatch(kv, self, r.survivingPeerAddrs(), nowMillis(), b); err != nil {
		return err
	}

	safetyCopy := datadir.SafetyCopy(r.dataDirBackupPath)
	if err := safetyCopy.BeginApply(); err != nil {
		return err
	}
	if err := kv.Commit(b, true); err != nil {
		return err
	}
	return r.readmit(safetyCopy)
}

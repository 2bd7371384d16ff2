package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/multiraftd/multiraftd/cmd/internal/cliutil"
	"github.com/multiraftd/multiraftd/internal/usertext"
	"github.com/multiraftd/multiraftd/node"
	"github.com/multiraftd/multiraftd/node/datadir"
	"github.com/multiraftd/multiraftd/raftcore/partition"
	"github.com/multiraftd/multiraftd/raftcore/recovery"
	"github.com/multiraftd/multiraftd/raftcore/store"
)

// standardStream stands for standard output in --report, and for standard input in --reports. It
// lets reports pass through "kubectl exec" or ssh.
const standardStream = "-"

// buildReport returns the node's recovery report, which lists the replicas on its disk.
func (o *recoverOptions) buildReport(kv store.KV, hasLostTail bool) (*recovery.Report, error) {
	report, err := recovery.BuildReport(kv, partition.Limits{})
	if err != nil {
		return nil, &node.DataError{
			Reason: fmt.Sprintf("cannot read the replicas in data directory %s: %v", o.dataDir, err),
		}
	}

	started, err := datadir.HighestStartedRecovery(o.dataDir)
	if err != nil {
		return nil, err
	}

	report.SetLostWrites(hasLostTail, started-min(started, report.RecoveryNumber.RecoveryCount()))
	return report, o.checkNotInterrupted(report)
}

// printReport writes the node's recovery report to out, and nothing else.
func (o *recoverOptions) printReport(out io.Writer) (err error) {
	if o.applyChanges || len(o.peerReportPaths) > 0 || len(o.lostNodeIDs) > 0 {
		return usageErrorf("--report - prints only the report: it cannot be combined with --reports, --lost or --apply")
	}

	kv, hasLostTail, err := datadir.OpenForRecovery(o.dataDir, false)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, kv.Close()) }()

	report, err := o.buildReport(kv, hasLostTail)
	if err != nil {
		return err
	}
	return json.NewEncoder(out).Encode(report)
}

// collectRecoveryReports returns the recovery reports of this node and of the nodes given in
// --reports. If --report is set, it also writes this node's report to that file.
func (r *disasterRecovery) collectRecoveryReports() (reports []*recovery.Report, err error) {
	ownJSON, err := json.Marshal(r.localRecoveryReport)
	if err != nil {
		return nil, err
	}

	if r.reportOutputPath != "" {
		if err := r.saveOriginalReport(); err != nil {
			return nil, fmt.Errorf("cannot save the report that --report would replace: %w", err)
		}
		if err := os.WriteFile(r.reportOutputPath, append(ownJSON, '\n'), 0o600); err != nil {
			return nil, err
		}
	}

	reports = append(reports, r.localRecoveryReport)
	for _, file := range r.peerReportPaths {
		others, err := r.readRecoveryReports(file)
		if err != nil {
			return nil, err
		}

		for _, other := range others {
			if other.Node != r.localRecoveryReport.Node {
				reports = append(reports, other)
				r.reportPathByNode[other.Node] = file
				continue
			}

			if err := r.checkOwnReport(*other, ownJSON, file); err != nil {
				return nil, err
			}

			// If the other nodes refuse this report because of its release, this node must do so too.
			own := *r.localRecoveryReport
			own.BuildVersion = other.BuildVersion
			reports[0] = &own
		}
	}

	return reports, nil
}

// saveOriginalReport copies the file that --report is about to replace, if it is from before this node's latest
// recovery. A node that has not applied that recovery yet still needs it.
func (r *disasterRecovery) saveOriginalReport() error {
	applied := r.localRecoveryReport.RecoveryNumber
	info, err := os.Stat(r.reportOutputPath)
	if applied == 0 || errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil || !info.Mode().IsRegular() {
		return err
	}

	text, err := os.ReadFile(r.reportOutputPath)
	if err != nil {
		return err
	}

	reports, err := decodeRecoveryReports(bytes.NewReader(text), r.reportOutputPath)
	if isOriginal := err == nil && reports[0].RecoveryNumber < applied; !isOriginal {
		return nil
	}

	path := r.reportOutputPath + ".original"
	if err := os.WriteFile(path, text, 0o600); err != nil {
		return err
	}
	_, err = fmt.Fprintf(r.out, "The report from before recovery %s is saved as %s.\n", applied, path)
	return err
}

// checkOwnReport returns an error if a report of this node, read from file, is stale. currentJSON is
// the encoding of the node's current report.
func (r *disasterRecovery) checkOwnReport(report recovery.Report, currentJSON []byte, file string) error {
	if applied := r.localRecoveryReport.RecoveryNumber; applied > report.RecoveryNumber {
		return &node.DataError{Reason: fmt.Sprintf("node %d has already applied recovery %s, after its report in %s "+
			"was written. Keep using that report on the nodes that have not. Only another recovery needs new reports",
			report.Node, applied, describeReportFile(file))}
	}

	// The previous release writes the same report for the same data.
	report.BuildVersion = r.localRecoveryReport.BuildVersion

	reportJSON, err := json.Marshal(report)
	if err != nil || bytes.Equal(reportJSON, currentJSON) {
		return err
	}

	return &node.DataError{
		Reason: fmt.Sprintf("the recovery report in %s no longer matches the data of this node (node %d): "+
			"write a new report with --report, and copy it to the other surviving nodes",
			describeReportFile(file), report.Node),
	}
}

func describeReportFile(file string) string {
	if file == standardStream {
		return "standard input"
	}
	return file
}

func (o *recoverOptions) readRecoveryReports(file string) ([]*recovery.Report, error) {
	if file == standardStream {
		return decodeRecoveryReports(o.stdin, file)
	}
	if err := cliutil.ExpandHomeInPaths(&file); err != nil {
		return nil, err
	}

	text, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	return decodeRecoveryReports(bytes.NewReader(text), file)
}

// decodeRecoveryReports decodes one or more concatenated reports. It accepts a byte order mark and
// UTF-16, which PowerShell writes when it redirects output to a file.
func decodeRecoveryReports(in io.Reader, file string) (reports []*recovery.Report, err error) {
	decoder := json.NewDecoder(usertext.NewReader(in))
	for {
		report := new(recovery.Report)
		err := decoder.Decode(report)
		switch {
		case errors.Is(err, io.EOF) && len(reports) > 0:
			return reports, nil
		case errors.Is(err, io.EOF):
			return nil, usageErrorf("%s is empty: want a report written by multiraftd recover --report",
				describeReportFile(file))
		case err != nil:
			return nil, usageErrorf("%s is not a report written by multiraftd recover --report: %v",
				describeReportFile(file), err)
		case report.ClusterID == "" || report.Node == 0:
			return nil, usageErrorf("%s is not a report written by multiraftd recover --report",
				describeReportFile(file))
		}
		reports = append(reports, report)
	}
}

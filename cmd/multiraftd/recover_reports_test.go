package main

import (
	"encoding/json"
	"os"
	"path/filepath"
	"testing"

	"github.com/multiraftd/multiraftd/raftcore/recovery"
)

// The --reports flag may include the node's own report. An earlier release wrote that report
// without transactions, which must not make it look stale.
func TestRecoverAcceptsOwnOldReport(t *testing.T) {
	report := recovery.Report{ClusterID: "c", Node: 1}
	old, err := json.Marshal(report)
	must(t, err)

	path := filepath.Join(t.TempDir(), "report")
	must(t, os.WriteFile(path, old, 0o600))

	report.Transactions = &recovery.TransactionReport{}
	r := disasterRecovery{
		recoverOptions:      &recoverOptions{peerReportPaths: []string{path}},
		localRecoveryReport: &report,
	}
	_, err = r.collectRecoveryReports()
	if err != nil {
		t.Errorf("collectRecoveryReports() with unchanged data = %v, want no error", err)
	}

	report.NodeStartCount++
	_, err = r.collectRecoveryReports()
	if err == nil {
		t.Error("collectRecoveryReports() after a restart succeeded, want an error for the stale report")
	}
}

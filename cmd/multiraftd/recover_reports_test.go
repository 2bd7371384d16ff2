package main

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/text/encoding/unicode"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/raftcore/recovery"
)

// The --reports flag may include the node's own report. It is not stale just because the
// previous release wrote it.
func TestRecoverAcceptsOwnOldReport(t *testing.T) {
	report := recovery.Report{ClusterID: "c", Node: 1, BuildVersion: raftcore.OldestRunningVersion}
	old, err := json.Marshal(report)
	must(t, err)

	path := filepath.Join(t.TempDir(), "report")
	must(t, os.WriteFile(path, old, 0o600))

	report.BuildVersion = raftcore.LatestSupportedVersion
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

func TestRecoverReadsConcatenatedReports(t *testing.T) {
	var text strings.Builder
	for _, id := range []raftcore.NodeID{1, 2, 3} {
		must(t, json.NewEncoder(&text).Encode(recovery.Report{ClusterID: "c", Node: id}))
	}

	windows := strings.ReplaceAll(text.String(), "\n", "\r\n")
	utf16, err := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(windows)
	must(t, err)

	for name, input := range map[string]string{"plain": text.String(), "BOM": "\ufeff" + windows, "UTF-16": utf16} {
		r := disasterRecovery{
			recoverOptions:      &recoverOptions{peerReportPaths: []string{"-"}, stdin: strings.NewReader(input)},
			localRecoveryReport: &recovery.Report{ClusterID: "c", Node: 2},
			reportPathByNode:    map[raftcore.NodeID]string{},
		}
		reports, err := r.collectRecoveryReports()
		if err != nil || len(reports) != 3 || reports[1].Node != 1 || reports[2].Node != 3 {
			t.Errorf("collectRecoveryReports(%s) = %v, %v, want the reports of nodes 2, 1 and 3", name, reports, err)
		}
	}

	for input, want := range map[string]string{
		"":                        "standard input is empty",
		text.String() + "error\n": "standard input is not a report",
		text.String() + "{}":      "standard input is not a report",
	} {
		_, err := decodeRecoveryReports(strings.NewReader(input), "-")
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("decodeRecoveryReports(%q) = %v, want an error containing %q", input, err, want)
		}
	}
}

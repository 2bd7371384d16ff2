package main

import (
	"path/filepath"
	"strings"
	"testing"
)

func TestResultsAccumulateAcrossRuns(t *testing.T) {
	path := filepath.Join(t.TempDir(), "results")
	for _, o := range []recordCounts{{acknowledged: 10}, {acknowledged: 20, lost: 3, duplicated: 1}} {
		r, err := readResults(path)
		if err == nil {
			err = r.add("multiraftd", o)
		}
		if err != nil {
			t.Fatal(err)
		}
	}

	r, err := readResults(path)
	if err != nil {
		t.Fatal(err)
	}

	var out strings.Builder
	printTotals(&out, systemsUnderTest[:1], r)
	if !strings.Contains(out.String(), "| multiraftd | 2 | 30 | 3 | 1 | 1 |") {
		t.Errorf("printTotals wrote:\n%s\nwant the row | multiraftd | 2 | 30 | 3 | 1 | 1 |", &out)
	}
}

func TestParseFlagsRejectsInvalidValues(t *testing.T) {
	for _, bad := range []string{"-systems=postgres", "-rounds=0", "-load=0s"} {
		if _, err := parseFlags([]string{bad}); err == nil {
			t.Errorf("parseFlags(%s) succeeded, want an error", bad)
		}
	}
	if o, err := parseFlags(nil); err != nil || len(o.systems) != len(systemsUnderTest) {
		t.Errorf("parseFlags(nil) = %+v, %v, want all %d systems", o, err, len(systemsUnderTest))
	}
}

func TestRunFailsUnlessMultiraftdKeepsEveryRecord(t *testing.T) {
	for _, tc := range []struct {
		system  string
		counts  recordCounts
		wantErr bool
	}{
		{"multiraftd", recordCounts{acknowledged: 9}, false},
		{"multiraftd", recordCounts{}, true},
		{"multiraftd", recordCounts{acknowledged: 9, duplicated: 1}, true},
		{"multiraftd-sealing", recordCounts{acknowledged: 9, lost: 1}, true},
		{"kafka-default", recordCounts{acknowledged: 9, lost: 1}, false},
	} {
		results := resultsFile{path: filepath.Join(t.TempDir(), "results")}
		if err := results.add(tc.system, tc.counts); err != nil {
			t.Fatal(err)
		}

		err := run(t.Context(), []string{"-rounds", "1", "-systems", tc.system, "-results", results.path})
		if (err != nil) != tc.wantErr {
			t.Errorf("run() with %+v for %s = %v, want an error: %v", tc.counts, tc.system, err, tc.wantErr)
		}
	}
}

package main

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

const sampleOutput = `=== RUN   TestAlone
--- PASS: TestAlone (0.01s)
=== RUN   TestWhole
=== RUN   TestWhole/good
=== RUN   TestWhole/bad
a line without an end--- FAIL: TestWhole (0.10s)
    --- PASS: TestWhole/good (0.00s)
    --- FAIL: TestWhole/bad (0.10s)
=== RUN   TestGuarded
=== RUN   TestGuarded/good
--- FAIL: TestGuarded (0.10s)
    --- PASS: TestGuarded/good (0.00s)
--- SKIP: TestElsewhere (0.00s)
=== RUN   TestHangs
panic: test timed out after 1s
`

func TestReadOutcomesOmitsParentTests(t *testing.T) {
	got, err := readOutcomes(strings.NewReader(sampleOutput))
	want := testOutcomes{"TestAlone": passed, "TestWhole/good": passed, "TestWhole/bad": failed,
		"TestGuarded": failed, "TestGuarded/good": passed, "TestElsewhere": skipped, "TestHangs": unfinished}
	if err != nil || !maps.Equal(got, want) {
		t.Errorf("readOutcomes = %v, %v, want %v", got, err, want)
	}
}

func TestCompareOutcomesWithKnownFailures(t *testing.T) {
	files := fstest.MapFS{
		"known/x.txt": {
			Data: []byte("# why\n\nTestBad: it is.\nTestMended: it was.\n~TestFast: at times.\n~TestSlow: at times.\n" +
				"TestGone: it is.\n!TestHangs/a+b: it does.\n"),
		},
	}

	list, err := readKnownFailures(files, "x")
	if err != nil {
		t.Fatal(err)
	}
	if left := list.skipPattern(); left != `^TestHangs$/^a\+b$` {
		t.Errorf(`skipPattern() = %s, want ^TestHangs$/^a\+b$`, left)
	}

	all := testOutcomes{
		"TestBad":       failed,
		"TestMended":    passed,
		"TestFast":      passed,
		"TestSlow":      failed,
		"TestNew":       failed,
		"TestElsewhere": skipped,
	}

	for whole, want := range map[bool][]string{
		false: {"TestMended", "TestNew"},
		true:  {"TestMended", "TestNew", "TestGone"},
	} {
		v := compareOutcomes(all, list, whole)
		var found []string
		for _, f := range v.unexpectedResults {
			name, _, _ := strings.Cut(f, " ")
			found = append(found, name)
		}

		if v.passed != 1 || v.failedAsExpected != 2 || v.skipped != 1 || !slices.Equal(found, want) {
			t.Errorf("compareOutcomes(whole suite: %v) = %+v, want 1 passed, 2 expected failures, "+
				"1 skipped and unexpected results for %v", whole, v, want)
		}
	}
}

func TestListedTestMustEnd(t *testing.T) {
	all := testOutcomes{"TestGood": passed, "TestBad": unfinished}
	if v := compareOutcomes(all, knownFailures{"TestBad": {}}, true); len(v.unexpectedResults) != 1 {
		t.Errorf("compareOutcomes(a listed test did not end) = %+v, want 1 unexpected result", v)
	}
}

func TestSuiteWithoutPassingTestFails(t *testing.T) {
	if v := compareOutcomes(testOutcomes{"TestAll": skipped}, knownFailures{}, false); len(v.unexpectedResults) != 1 {
		t.Errorf("compareOutcomes(only skipped tests) = %+v, want 1 unexpected result", v)
	}
}

func TestKnownFailuresRejectBadLines(t *testing.T) {
	for _, text := range []string{"TestBad", "TestBad: ", "TestBad: one.\n~TestBad: two."} {
		if list, err := readKnownFailures(fstest.MapFS{"known/x.txt": {Data: []byte(text)}}, "x"); err == nil {
			t.Errorf("readKnownFailures(%q) = %v, want an error", text, list)
		}
	}
}

func TestEverySuiteListsKnownFailures(t *testing.T) {
	for _, s := range suites {
		if _, err := readKnownFailures(knownFailureFiles, s.name); err != nil {
			t.Error(err)
		}
	}
}

func TestCheckSameLinesCountsDuplicates(t *testing.T) {
	if err := checkSameLines("b\na\na\n", "a\nb\na\n"); err != nil {
		t.Error(err)
	}
	for _, got := range []string{"a\n", "a\nb\nb\n", "a\nc\n", ""} {
		if checkSameLines(got, "a\nb\n") == nil {
			t.Errorf("checkSameLines(%q, %q) succeeded, want an error", got, "a\nb\n")
		}
	}
}

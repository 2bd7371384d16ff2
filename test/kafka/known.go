package main

import (
	"fmt"
	"io/fs"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// knownFailures holds the expected failures by test name.
type knownFailures map[string]expectedFailure

type expectedFailure struct {
	reason string
	kind   failureKind
}

// failureKind is the prefix of a test's name in the list of expected failures.
type failureKind byte

const (
	alwaysFails failureKind = 0
	flaky       failureKind = '~' // depends on timing, and may also pass
	notRun      failureKind = '!' // not run, because it would hang or crash the other tests
)

// readKnownFailures parses a suite's list. Lines have the form "name: reason", and comments start
// with #.
func readKnownFailures(files fs.FS, suite string) (knownFailures, error) {
	file := "known/" + suite + ".txt"
	text, err := fs.ReadFile(files, file)
	if err != nil {
		return nil, err
	}
	list := knownFailures{}
	for i, line := range strings.Split(string(text), "\n") {
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
			continue
		}
		name, reason, ok := strings.Cut(line, ": ")
		k := alwaysFails
		if name != "" && (failureKind(name[0]) == flaky || failureKind(name[0]) == notRun) {
			k, name = failureKind(name[0]), name[1:]
		}
		if _, twice := list[name]; !ok || twice || strings.TrimSpace(reason) == "" {
			return nil, fmt.Errorf("%s:%d: a line is a test, a colon and its reason, and each test stands there once", file, i+1)
		}
		list[name] = expectedFailure{reason, k}
	}
	return list, nil
}

// skipPattern returns the -test.skip pattern for the tests that must not run.
func (list knownFailures) skipPattern() string {
	var patterns []string
	for _, name := range slices.Sorted(maps.Keys(list)) {
		if list[name].kind != notRun {
			continue
		}
		parts := strings.Split(name, "/")
		for i, part := range parts {
			parts[i] = "^" + regexp.QuoteMeta(part) + "$"
		}
		patterns = append(patterns, strings.Join(parts, "/"))
	}
	return strings.Join(patterns, "|")
}

// suiteResult summarizes one run of a suite.
type suiteResult struct {
	passed, failedAsListed, skipped int
	// findings describes each unexpected result. It is empty if the run succeeded.
	findings []string
}

// compareOutcomes compares test outcomes with the expected failures. whole means that the complete
// suite was run, in which case an expected failure that did not run is reported too.
func compareOutcomes(all testOutcomes, list knownFailures, whole bool) suiteResult {
	var v suiteResult
	for _, name := range slices.Sorted(maps.Keys(all)) {
		f, listed := list[name]
		switch o := all[name]; {
		case o == skipped:
			v.skipped++
		case o.isFailure() && listed:
			v.failedAsListed++
		case o.isFailure():
			v.addFinding("%s fails (%s), and is not listed", name, o)
		case listed && f.kind != flaky:
			v.addFinding("%s passes: take it off the list", name)
		default:
			v.passed++
		}
	}
	for _, name := range slices.Sorted(maps.Keys(list)) {
		if _, ran := all[name]; whole && !ran && list[name].kind != notRun {
			v.addFinding("%s is listed, and there is no such test", name)
		}
	}
	if v.passed == 0 {
		v.addFinding("no test has passed")
	}
	return v
}

func (v *suiteResult) addFinding(format string, args ...any) {
	v.findings = append(v.findings, fmt.Sprintf(format, args...))
}

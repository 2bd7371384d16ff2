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

// failureKind classifies an expected failure. Its value is the character that precedes the test's
// name in the known/SUITE.txt file.
type failureKind byte

const (
	alwaysFails failureKind = 0
	flaky       failureKind = '~' // depends on timing, and may also pass
	notRun      failureKind = '!' // not run, because it would hang or crash the other tests
)

// readKnownFailures parses the list of a suite's tests that are expected to fail. Lines have the
// form "name: reason", and comments start with #.
func readKnownFailures(files fs.FS, suite string) (knownFailures, error) {
	file := "known/" + suite + ".txt"
	text, err := fs.ReadFile(files, file)
	if err != nil {
		return nil, err
	}

	list := knownFailures{}
	for i, line := range strings.Split(string(text), "\n") {
		line = strings.TrimSpace(line)
		if line == "" || line[0] == '#' {
			continue
		}

		name, reason, ok := strings.Cut(line, ": ")
		k := alwaysFails
		if name != "" && (failureKind(name[0]) == flaky || failureKind(name[0]) == notRun) {
			k = failureKind(name[0])
			name = name[1:]
		}
		if _, twice := list[name]; !ok || twice || strings.TrimSpace(reason) == "" {
			return nil, fmt.Errorf("%s:%d: a line is a test, a colon and its reason, and each test stands there once",
				file, i+1)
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
	passed, failedAsExpected, skipped int
	// unexpectedResults describes each unexpected result. It is empty if the run succeeded.
	unexpectedResults []string
}

// compareOutcomes compares test outcomes with the expected failures. If ranWholeSuite is true, it
// also reports each expected failure whose test did not run.
func compareOutcomes(all testOutcomes, list knownFailures, ranWholeSuite bool) suiteResult {
	var v suiteResult
	for _, name := range slices.Sorted(maps.Keys(all)) {
		f, listed := list[name]
		switch o := all[name]; {
		case o == skipped:
			v.skipped++
		case o == unfinished:
			v.addUnexpectedResult("%s did not end, so later tests may not have run", name)
		case o.isFailure() && listed:
			v.failedAsExpected++
		case o.isFailure():
			v.addUnexpectedResult("%s fails (%s), and is not listed", name, o)
		case listed && f.kind != flaky:
			v.addUnexpectedResult("%s passes: take it off the list", name)
		default:
			v.passed++
		}
	}

	for _, name := range slices.Sorted(maps.Keys(list)) {
		if _, ran := all[name]; ranWholeSuite && !ran && list[name].kind != notRun {
			v.addUnexpectedResult("%s is listed, and there is no such test", name)
		}
	}

	if v.passed == 0 {
		v.addUnexpectedResult("no test has passed")
	}
	return v
}

func (v *suiteResult) addUnexpectedResult(format string, args ...any) {
	v.unexpectedResults = append(v.unexpectedResults, fmt.Sprintf(format, args...))
}

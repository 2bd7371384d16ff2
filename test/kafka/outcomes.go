package main

import (
	"bufio"
	"io"
	"regexp"
	"strings"
)

// testOutcome is the result of one test.
type testOutcome string

const (
	passed       testOutcome = "PASS"
	failed       testOutcome = "FAIL"
	skipped      testOutcome = "SKIP"
	unfinished   testOutcome = "did not end"
	lineBytesMax             = 16 << 20 // longest output line; some tests log whole messages
)

// testOutcomes maps test names to their results. Subtests are named "Parent/Child".
type testOutcomes map[string]testOutcome

// These match the lines of `go test -v`. testEndLine is not anchored, because a result can follow
// the test's own output on the same line.
var (
	testStartLine = regexp.MustCompile(`=== RUN +(\S+)$`)
	testEndLine   = regexp.MustCompile(`--- (PASS|FAIL|SKIP): (\S+) \(\d`)
)

// readOutcomes parses the output of `go test -v`. It normally reports subtests instead of their
// parent. The parent is reported too if it failed although none of its subtests did.
func readOutcomes(output io.Reader) (testOutcomes, error) {
	all := testOutcomes{}
	lines := bufio.NewScanner(output)
	lines.Buffer(nil, lineBytesMax)
	for lines.Scan() {
		if m := testStartLine.FindStringSubmatch(lines.Text()); m != nil {
			all[m[1]] = unfinished
		} else if m := testEndLine.FindStringSubmatch(lines.Text()); m != nil {
			all[m[2]] = testOutcome(m[1])
		}
	}

	all.dropParentTests()
	return all, lines.Err()
}

// dropParentTests removes the tests that have subtests, so that no outcome counts twice. It keeps a
// parent test that failed without a failing subtest.
func (all testOutcomes) dropParentTests() {
	// explained has an entry for each parent test, which is true if one of its subtests failed.
	explained := map[string]bool{}
	for name, o := range all {
		for at := strings.LastIndexByte(name, '/'); at > 0; at = strings.LastIndexByte(name[:at], '/') {
			explained[name[:at]] = explained[name[:at]] || o.isFailure()
		}
	}

	for parent, badPart := range explained {
		if !all[parent].isFailure() || badPart {
			delete(all, parent)
		}
	}
}

func (o testOutcome) isFailure() bool { return o == failed || o == unfinished }

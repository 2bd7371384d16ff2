package main

import (
	"bufio"
	"io"
	"regexp"
	"strings"
)

// outcome is the result of one test.
type outcome string

const (
	passed       outcome = "PASS"
	failed       outcome = "FAIL"
	skipped      outcome = "SKIP"
	unfinished   outcome = "did not end"
	lineBytesMax         = 16 << 20 // some tests log whole messages
)

// outcomes maps test names to their results. Subtests are named "Parent/Child".
type outcomes map[string]outcome

// testEnds is not anchored, because a result can follow the test's own output on the same line.
var (
	testBegins = regexp.MustCompile(`=== RUN +(\S+)$`)
	testEnds   = regexp.MustCompile(`--- (PASS|FAIL|SKIP): (\S+) \(\d`)
)

// readOutcomes parses the output of `go test -v`. A test with subtests is omitted, unless it failed
// although none of its subtests did.
func readOutcomes(output io.Reader) (outcomes, error) {
	all := outcomes{}
	lines := bufio.NewScanner(output)
	lines.Buffer(nil, lineBytesMax)
	for lines.Scan() {
		if m := testBegins.FindStringSubmatch(lines.Text()); m != nil {
			all[m[1]] = unfinished
		} else if m := testEnds.FindStringSubmatch(lines.Text()); m != nil {
			all[m[2]] = outcome(m[1])
		}
	}
	all.dropParents()
	return all, lines.Err()
}

// dropParents removes the tests whose outcome follows from their subtests.
func (all outcomes) dropParents() {
	explained := map[string]bool{} // by parent: whether a subtest failed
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

func (o outcome) isFailure() bool { return o == failed || o == unfinished }

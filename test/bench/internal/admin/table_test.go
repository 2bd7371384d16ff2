package admin

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
	"github.com/multiraftd/multiraftd/test/testkit"
)

const projectRoot = "../../../.."

// namesIn returns the first submatch of each match in the files.
func namesIn(t *testing.T, glob, pattern string) (names []string) {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(projectRoot, glob))
	testkit.Must(t, err)

	for _, file := range files {
		text, err := os.ReadFile(file)
		testkit.Must(t, err)
		for _, match := range regexp.MustCompile(pattern).FindAllSubmatch(text, -1) {
			names = append(names, string(match[1]))
		}
	}

	if len(names) == 0 {
		t.Fatalf("%s has no match of %s", glob, pattern)
	}
	return names
}

// TestTableCoversAllRequests checks that each Kafka request and each RPC is either timed or excused.
// It reads the table in docs/kafka-reference.md, which a test in router/kafka compares with
// supportedAPIs.
func TestTableCoversAllRequests(t *testing.T) {
	t.Parallel()
	kafkaRequests := namesIn(t, "docs/kafka-reference.md", "(?m)^\\| `([A-Z]\\w+)` \\| \\d+(?: to \\d+)? \\|$")
	rpcs := namesIn(t, "proto/multiraft/v1/*.proto", rpcPattern)
	rpcs = append(rpcs, namesIn(t, "proto/multiraft/*/v1/*.proto", rpcPattern)...)
	served := append(kafkaRequests, convert(rpcs, func(name string) string { return rpcPrefix + name })...)

	var timed, excused []string
	for _, s := range suites {
		for _, c := range s.selectCases([]string{allCases}) {
			timed = append(timed, c.requests()...)
		}
	}
	for _, excuse := range excuses {
		excused = append(excused, excuse.requests...)
		if excuse.reason == "" {
			t.Errorf("the excuse of %v has no reason", excuse.requests)
		}
	}

	for _, request := range served {
		switch isTimed, isExcused := slices.Contains(timed, request), slices.Contains(excused, request); {
		case !isTimed && !isExcused:
			t.Errorf("%s is not timed: add a case to a suite, or an entry to excuses", request)
		case isTimed && isExcused:
			t.Errorf("%s is timed: remove it from excuses", request)
		}
	}
	for _, request := range slices.Concat(timed, excused) {
		if !slices.Contains(served, request) {
			t.Errorf("%s is timed or excused, but the node serves no such request", request)
		}
	}
}

const rpcPattern = `(?m)^\s*rpc\s+(\w+)\s*\(`

func TestTableHasUniqueNamesAndPeers(t *testing.T) {
	t.Parallel()
	names := map[string]bool{allCases: true, goalCases: true}
	for _, s := range suites {
		for _, name := range append(caseNames(s.cases), s.name) {
			if names[name] {
				t.Errorf("the name %s is used twice", name)
			}
			names[name] = true
		}

		for _, c := range s.selectCases([]string{allCases}) {
			peer := c.peerKey()
			if !slices.Contains(caseNames(s.casesOn(peer.system, []benchCase{c})), peer.caseName) {
				t.Errorf("the peer %s of %s is not in the suite %s", peer.caseName, c.name, s.name)
			}
			if peer.system == harness.Kafka && (strings.Contains(peer.caseName, ".") || s.enforcesACLs) {
				t.Errorf("Kafka cannot run %s, the peer of %s", peer.caseName, c.name)
			}
		}
	}
}

func caseNames(cases []benchCase) []string {
	return convert(cases, func(c benchCase) string { return c.name })
}

func TestSelectCases(t *testing.T) {
	t.Parallel()
	for _, test := range []struct{ selectors, want string }{
		{goalCases, "CreateACLs/all DescribeACLs/filtered OffsetFetch/all-groups IncrementalAlterConfigs/all " +
			"mrctl.consume/all ListOffsets/slowest-write ListOffsets/latest"},
		{"enforced", "Produce/with-acls Fetch/with-acls"},
		{"DescribeACLs,Heartbeat", "DescribeACLs/filtered DescribeACLs/all Heartbeat"},
		{"Describe", ""},
	} {
		var got []string
		for _, s := range suites {
			got = append(got, caseNames(s.selectCases(strings.Split(test.selectors, ",")))...)
		}
		if strings.Join(got, " ") != test.want {
			t.Errorf("selectCases(%s) = %v, want %s", test.selectors, got, test.want)
		}
	}
}

func TestParseFlagsRejectsInvalidValues(t *testing.T) {
	t.Parallel()
	for _, arg := range []string{
		"-cases=goals,unknown", "-cases=", "-scale=0", "-rounds=0", "-baseline=missing/multiraftd",
	} {
		if _, err := parseFlags([]string{arg}); err == nil {
			t.Errorf("parseFlags(%s) succeeded, want an error", arg)
		}
	}
}

package main

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

var updateDocs = flag.Bool("update", false, "regenerate the table of differences in docs/kafka-reference.md")

func TestDocsKafkaListsDifferences(t *testing.T) {
	const page, header = "../../../docs/kafka-reference.md", "| Requests | Difference |\n|---|---|\n"
	list, err := parseAcceptedDifferences(acceptedDifferencesYAML)
	if err != nil {
		t.Fatal(err)
	}

	var want strings.Builder
	for _, entry := range list {
		var requests []string
		for _, c := range entry.Cases {
			if name := "`" + c.Request + "`"; !slices.Contains(requests, name) {
				requests = append(requests, name)
			}
		}
		fmt.Fprintf(&want, "| %s | %s |\n", strings.Join(requests, " "), strings.TrimSpace(entry.Reason))
	}

	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}

	before, rest, found := strings.Cut(string(text), header)
	if !found {
		t.Fatalf("%s has no table that begins with %q", page, header)
	}

	end := 0
	for line := range strings.Lines(rest) {
		if !strings.HasPrefix(line, "|") {
			break
		}
		end += len(line)
	}

	if *updateDocs {
		if err := os.WriteFile(page, []byte(before+header+want.String()+rest[end:]), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if rest[:end] != want.String() {
		t.Errorf("%s does not match accepted.yaml: run go test ./test/kafka/diff -run TestDocs -update", page)
	}
}

// sampleDifferencePattern is a sample accepted difference, in the format of accepted.yaml. It
// applies to Produce requests with a batch that contains "value1". It allows multiraftd to return
// an INVALID_* error for the partition where Kafka returns no error.
const sampleDifferencePattern = `{request: Produce, versions: 3-9, field: "Topics[a|b].Partitions[*].ErrorCode", kafka: NONE, multiraftd: INVALID_*, when: value1}`

func parseDifferencePattern(text string) (acceptedDifferences, error) {
	return parseAcceptedDifferences([]byte("- reason: A reason.\n  cases:\n    - " + text))
}

func TestPatternMatchesOnlyItsDifference(t *testing.T) {
	t.Parallel()
	const first, second = "Topics[a].Partitions[0].ErrorCode: NONE, INVALID_RECORD",
		"Topics[a].Partitions[1].ErrorCode: NONE, INVALID_RECORD"
	for _, c := range []struct{ old, new, want string }{
		{"", "", first},
		{"when: value1", "when: ''", ""},
		{"Produce", "Fetch", first + "; " + second},
		{"3-9", "10+", first + "; " + second},
		{"a|b", "b|c", first + "; " + second},
		{"ErrorCode", "Error", first + "; " + second},
		{"kafka: NONE", "kafka: NON", first + "; " + second},
		{"INVALID_*", "CORRUPT_*", first + "; " + second},
	} {
		list, err := parseDifferencePattern(strings.Replace(sampleDifferencePattern, c.old, c.new, 1))
		if err != nil {
			t.Fatal(err)
		}
		invalid := kerr.InvalidRecord.Code
		checkDifferences(t,
			mustCompare(t, testKafka.transcript(testKafka.produce(0, 0)),
				testMultiraftd.transcript(testMultiraftd.produce(invalid, invalid)), list), c.want)
	}
}

func TestParseRejectsInvalidPatterns(t *testing.T) {
	t.Parallel()
	for _, c := range [][2]string{
		{"Produce", "Produse"},
		{"3-9", "9-3"},
		{"versions: 3-9, ", ""},
		{"ErrorCode", "*"},
		{"kafka: NONE, multiraftd: INVALID_*", `kafka: "*", multiraftd: "*"`},
		{"value1", "("},
		{"when", "if"},
	} {
		if _, err := parseDifferencePattern(strings.Replace(sampleDifferencePattern, c[0], c[1], 1)); err == nil {
			t.Errorf("parseDifferencePattern with %q instead of %q succeeded, want an error", c[1], c[0])
		}
	}
}

// reportText compares fake recordings of Kafka and multiraftd, and returns the report. In the
// recordings, every script of the plan sends one Produce request of version 9. The two responses
// differ only in the script named "random/7".
func reportText(
	t *testing.T, p testPlan, offered apiVersions, accepted acceptedDifferences,
) (text string, passed bool) {
	t.Helper()
	kafka := &recording{Offered: offered}
	multiraftd := &recording{Offered: offered}
	for _, spec := range p.scripts(offered) {
		a := testKafka.transcript(testKafka.produce(0, 0))
		b := testMultiraftd.transcript(testMultiraftd.produce(0, 0))
		a.Script = spec.name
		b.Script = spec.name
		if spec.name == "random/7" {
			b.Exchanges[0] = testMultiraftd.produce(0, kerr.InvalidRecord.Code)
		}
		kafka.Transcripts, multiraftd.Transcripts = append(kafka.Transcripts, a), append(multiraftd.Transcripts, b)
	}

	path := recordingPath(t.TempDir(), kafkaName)
	if err := kafka.save(path); err != nil {
		t.Fatal(err)
	}

	kafka, err := loadRecording(path)
	if err != nil {
		t.Fatal(err)
	}

	r, err := compareRecordings(p, kafka, multiraftd, accepted)
	if err != nil {
		t.Fatal(err)
	}

	var out strings.Builder
	if err := r.write(&out, true); err != nil {
		t.Fatal(err)
	}
	return out.String(), r.passed()
}

func TestReportPassesOrListsFailures(t *testing.T) {
	t.Parallel()
	onlyCompared := apiVersions{kmsg.Produce: {9, 9}}
	for _, c := range []struct {
		name      string
		plan      testPlan
		offered   apiVersions
		accepting bool
		want      []string // substrings that the report must contain; nil if the run passes
	}{
		{"no difference", testPlan{}, onlyCompared, false, nil},
		{"accepted difference", testPlan{short: true, seed: 7, randomScriptCount: 1}, onlyCompared, true, nil},
		{"difference", testPlan{seed: 7, randomScriptCount: 1}, onlyCompared, false,
			[]string{
				"SEED=7 ARGS='-run random/7'",
				"1 Produce v9 to leader",
				"DIFFERENT Topics[a].Partitions[1].ErrorCode: kafka NONE, multiraftd INVALID_RECORD",
				"\nProduce Topics[*].Partitions[*].ErrorCode\n",
			}},
		{"version never compared", testPlan{short: true}, apiVersions{kmsg.Produce: {8, 9}}, false,
			[]string{"offers Produce in versions [8]"}},
		{"request without a generator", testPlan{short: true}, apiVersions{kmsg.Produce: {9, 9}, kmsg.EndTxn: {0, 1}},
			false, []string{"offers EndTxn in versions [0 1]"}},
		{"unmatched case in a partial run", testPlan{seed: 8, randomScriptCount: 1}, onlyCompared, true, nil},
	} {
		list, err := parseDifferencePattern(sampleDifferencePattern)
		if err != nil {
			t.Fatal(err)
		}
		if !c.accepting {
			list = nil
		}

		text, passed := reportText(t, c.plan, c.offered, list)
		if passed != (c.want == nil) ||
			slices.ContainsFunc(c.want, func(part string) bool { return !strings.Contains(text, part) }) {
			t.Errorf("%s: passed() = %v, want %v and a report containing %q:\n%s",
				c.name, passed, c.want == nil, c.want, text)
		}
	}
}

func TestReportListsUnmatchedPatterns(t *testing.T) {
	t.Parallel()
	for extra, want := range map[string]bool{"when: other": true, "when: other, intermittent: true": false} {
		list, err := parseDifferencePattern(strings.Replace(sampleDifferencePattern, "when: value1", extra, 1))
		if err != nil {
			t.Fatal(err)
		}

		text, _ := reportText(t, testPlan{seed: defaultSeed, randomScriptCount: fullRandomScriptCount},
			apiVersions{kmsg.Produce: {9, 9}}, list)
		if strings.Contains(text, "no script shows: Produce 3-9") != want {
			t.Errorf("pattern with %q reported as unmatched = %v, want %v:\n%s", extra, !want, want, text)
		}
	}
}

package mirror

import (
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/test/testkit"
)

const (
	docsDir   = "../../../docs"
	guidePage = "coming-from-kafka.md"
)

var (
	numberedStepPattern = regexp.MustCompile(`(?m)^\d+\. .*`)
	commandPattern      = regexp.MustCompile("mrctl ([^`\n]+)")
)

// TestGuideCommandsMigrate runs the commands of the migration guide as printed, with only the
// addresses replaced.
func TestGuideCommandsMigrate(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	b.properties = strings.ReplaceAll(findCodeBlock(t, guidePage, "properties"), "kafka1:9092",
		b.servers.BrokerAddrs[0])

	source := b.newClient(t)
	source.CreateTopic(t, "orders", 2, nil)
	source.produce(t, "orders", variedRecords(0, 2)...)
	source.commit(t, "billing", "orders", 0, 3)

	t.Run("TwoCommands", func(t *testing.T) {
		runGuide(t, newFixture(t, b), findCodeBlock(t, guidePage, "sh"))
	})
	t.Run("NumberedSteps", func(t *testing.T) {
		steps := numberedStepPattern.FindAllString(readFile(t, filepath.Join(docsDir, guidePage)), -1)
		runGuide(t, newFixture(t, b), strings.Join(steps, "\n"))
	})
	t.Run("FullRehearsal", func(t *testing.T) {
		_, section, _ := strings.Cut(readFile(t, filepath.Join(docsDir, guidePage)), "### Full rehearsal")
		rehearsal, _, _ := strings.Cut(section, "## Concepts")
		run, promote, _ := strings.Cut(findCodeBlock(t, guidePage, "sh"), "\n")
		saved := filepath.Join(t.TempDir(), "rehearsal.jsonl")

		runGuide(t, newFixture(t, b), run+"\n"+strings.ReplaceAll(rehearsal, "rehearsal.jsonl", saved)+promote)
		if text := readFile(t, saved); strings.Count(text, "\n") != 1 || !strings.Contains(text, "test record") {
			t.Errorf("the saved records are %q, want the test record", text)
		}
	})
}

// runGuide runs the mrctl commands in text, and checks that they complete the migration.
func runGuide(t *testing.T, f *fixture, text string) {
	for _, match := range commandPattern.FindAllStringSubmatch(text, -1) {
		args := strings.Fields(match[1])
		if slices.Contains(args, "run") {
			f.startMrctl(t, args...)
			f.waitForState(t, "orders", "following")
			continue
		}

		if slices.Contains(args, "status") {
			f.waitForState(t, "billing", "ready")
		}
		if slices.Contains(args, "resync") {
			f.target.produce(t, "orders", keyed("test record")...)
		}
		t.Logf("%s\n%s", match[0], f.mrctl(t, args...))
	}

	f.checkIdentical(t, "orders")
	testkit.Must(t, f.target.CheckCommittedOffset(testkit.Context(t), "billing", "orders", 0, 3))
	f.target.produce(t, "orders", keyed("after the promotion")...)
}

// findCodeBlock returns the first code block in a language on a page of the documentation.
func findCodeBlock(t *testing.T, page, language string) string {
	t.Helper()
	_, rest, _ := strings.Cut(readFile(t, filepath.Join(docsDir, page)), "```"+language+"\n")
	block, _, ok := strings.Cut(rest, "```")
	if !ok {
		t.Fatalf("%s has no %s block", page, language)
	}
	return block
}

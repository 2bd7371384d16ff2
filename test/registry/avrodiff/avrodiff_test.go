package avrodiff

import (
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/registry/formats"
	"github.com/multiraftd/multiraftd/registry/schema"
)

var seed = flag.Uint64("pair-seed", 1, "seed of the generated schema pairs")

// runJava runs a program of testdata, which prints one line for each line of input.
func runJava(t *testing.T, program string, lines []string) []string {
	jars := os.Getenv("AVRO_TEST_JARS")
	if jars == "" {
		t.Skip("AVRO_TEST_JARS is not set; run make test-registry-avro")
	}

	var stderr strings.Builder
	java := exec.CommandContext(t.Context(), "java", "-cp", filepath.Join(jars, "*"), "testdata/"+program+".java")
	java.Stdin = strings.NewReader(strings.Join(lines, "\n"))
	java.Stderr = &stderr
	output, err := java.Output()
	results := strings.Split(strings.TrimSpace(string(output)), "\n")
	if err != nil || len(results) != len(lines) {
		t.Fatalf("java returned %d results, want %d: %v\n%s", len(results), len(lines), err, &stderr)
	}

	return results
}

func TestCompatibilityMatchesApacheAvro(t *testing.T) {
	pairs := generatePairs(*seed, 10_000)
	var lines []string
	for _, pair := range pairs {
		lines = append(lines, pair[0]+"\t"+pair[1])
	}

	results := runJava(t, "Check", lines)
	counts := map[string]int{}
	for i, pair := range pairs {
		counts[results[i]]++
		found := parse(t, pair[0]).CheckReads(parse(t, pair[1]), schema.CompareOptions{ReaderIsNew: true})
		if (len(found) == 0) != (results[i] == "COMPATIBLE") {
			t.Fatalf("CheckReads = %v, want %s\nreader: %s\nwriter: %s", found, results[i], pair[0], pair[1])
		}
	}

	t.Logf("seed %d: %v", *seed, counts)
	if min(counts["COMPATIBLE"], counts["INCOMPATIBLE"]) < len(pairs)/4 {
		t.Error("each result must occur in at least a quarter of the pairs")
	}
}

func parse(t *testing.T, text string) schema.Parsed {
	t.Helper()

	parsed, err := formats.Parse(schema.Source{Type: schema.Avro, Text: text})
	if err != nil {
		t.Fatalf("Parse(%s) failed: %v", text, err)
	}

	return parsed
}

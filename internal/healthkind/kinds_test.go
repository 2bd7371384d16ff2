package healthkind

import (
	"bytes"
	"os"
	"regexp"
	"slices"
	"testing"
)

// The manual promises the kinds, so this test also fails if a value changes or is used twice.
func TestKindsMatchManual(t *testing.T) {
	find := func(path, start, pattern string) (kinds []string) {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}

		_, text, _ = bytes.Cut(text, []byte(start))
		text, _, _ = bytes.Cut(text, []byte("\n#")) // the next heading
		for _, match := range regexp.MustCompile(pattern).FindAllSubmatch(text, -1) {
			kinds = append(kinds, string(match[1]))
		}
		slices.Sort(kinds)
		return kinds
	}

	declared := find("kinds.go", "const", `= "(.*)"`)
	documented := find("../../docs/monitoring.md", "### Finding kinds", "[|,] `([a-z-]+)`")
	if len(declared) == 0 || !slices.Equal(declared, slices.Compact(documented)) {
		t.Errorf("declared kinds = %q, want those of the manual, %q", declared, documented)
	}
}

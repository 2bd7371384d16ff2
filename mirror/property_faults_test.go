package mirror

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/test/testkit"
)

// TestPromotionTestFindsFaults removes one safeguard at a time. TestPromotionIsSafe must fail.
func TestPromotionTestFindsFaults(t *testing.T) {
	testkit.SkipUnlessLong(t, "compiles the package once per safeguard")
	t.Setenv("TEST_SEED", "1") // only about one history in 40 needs the rarest safeguard
	for _, m := range []struct{ name, file, from, to, want string }{
		{"source beyond the cut", "../internal/safety/assess.go",
			"if later > 0 {", "if later < 0 {", "the cut is"},
		{"compacted difference", "clusters/compare.go", "if p.NeedsMatch && (", "if false && (", "reads"},
		{"stale settings", "inspect.go", "t.settingsChange = wanted.ChangeFrom(", "_ = wanted.ChangeFrom(",
			"the settings are"},
		{"deleted group", "clusters/group_pairs.go", "p.Committed != nil {",
			"p.Committed != nil && atSource.Name != \"\" {", "has offset"},
	} {
		t.Run(m.name, func(t *testing.T) {
			path, err := filepath.Abs(m.file)
			testkit.Must(t, err)
			source, err := os.ReadFile(path)
			testkit.Must(t, err)
			if strings.Count(string(source), m.from) != 1 {
				t.Fatalf("%s does not contain %q exactly once", m.file, m.from)
			}

			changed, overlay := filepath.Join(t.TempDir(), "changed.go"), filepath.Join(t.TempDir(), "overlay.json")
			replacements, err := json.Marshal(map[string]any{"Replace": map[string]string{path: changed}})
			testkit.Must(t, err)
			testkit.Must(t, os.WriteFile(overlay, replacements, 0o600))
			testkit.Must(t, os.WriteFile(changed, []byte(strings.Replace(string(source), m.from, m.to, 1)), 0o600))

			out, err := exec.CommandContext(t.Context(), "go", "test", "-overlay", overlay, "-vet=off", "-failfast",
				"-run", "^TestPromotionIsSafe$", ".").CombinedOutput()
			_, failure, isFound := strings.Cut(string(out), "unsafe promotion: ")
			failure, _, _ = strings.Cut(failure, "\n")
			if !isFound || !strings.Contains(failure, m.want) {
				t.Fatalf("go test = %v, want an unsafe promotion with %q:\n%s", err, m.want, out)
			}
			t.Log(failure)
		})
	}
}

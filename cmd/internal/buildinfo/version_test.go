package buildinfo

import (
	"os"
	"strings"
	"testing"
)

func TestVersionSourcePrecedence(t *testing.T) {
	for _, tt := range []struct{ linked, module, want string }{
		{"v1.2.3", "v1.0.0", "v1.2.3"},
		{"", "v1.0.0", "v1.0.0"},
		{"", "(devel)", release + "~devel"},
		{"", "", release + "~devel"},
	} {
		if got := chooseVersion(tt.linked, tt.module); got != tt.want {
			t.Errorf("chooseVersion(linked %q, module %q) = %q, want %q", tt.linked, tt.module, got, tt.want)
		}
	}
}

func TestChartAndManualNameRelease(t *testing.T) {
	for path, want := range map[string]string{
		"deploy/helm/multiraftd/Chart.yaml": `appVersion: "` + release + `"`,
		"docs/upgrade.md":                   "This manual describes " + release,
		"CHANGELOG.md":                      "\n## " + release,
	} {
		if text, err := os.ReadFile("../../../" + path); err != nil || !strings.Contains(string(text), want) {
			t.Errorf("%s lacks %q (error: %v)", path, want, err)
		}
	}
}

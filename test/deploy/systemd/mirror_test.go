package systemd

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

func TestMirrorUnitPassesSystemdAnalyze(t *testing.T) {
	requireTools(t, "systemd-analyze")
	const name = "multiraftd-mirror.service"
	text, err := os.ReadFile(name)
	must(t, err)

	// systemd-analyze requires only that the program exists.
	file := filepath.Join(t.TempDir(), name)
	must(t, os.WriteFile(file, bytes.Replace(text, []byte("/usr/local/bin/mrctl "), []byte("/bin/true "), 1), 0o644))

	out, err := exec.Command("systemd-analyze", "verify", "--man=no", file).CombinedOutput()
	if err != nil || len(out) > 0 {
		t.Errorf("systemd-analyze verify = %v, want success and no output:\n%s", err, out)
	}

	out, err = exec.Command("systemd-analyze", "security", "--offline=true",
		fmt.Sprintf("--threshold=%d", exposureScoreTenthsMax), "--no-pager", file).CombinedOutput()
	if err != nil {
		t.Errorf("systemd-analyze security: %v\n%s", err, out)
	}
}

package node

import (
	"os"
	"path/filepath"
	"testing"
)

func TestStartSettingsAreSaved(t *testing.T) {
	n := newNode()
	n.cfg = Config{DataDir: t.TempDir(), StartSettings: "settings"}.withDefaults()
	if err := os.Mkdir(filepath.Join(n.cfg.DataDir, storeDir), 0o700); err != nil {
		t.Fatal(err)
	}

	n.writeLastStartInfo()
	if got := StartSettingsOffline(n.cfg.DataDir); got != "settings" {
		t.Errorf(`StartSettingsOffline() = %q, want "settings"`, got)
	}
}

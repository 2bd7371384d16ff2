package node

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/multiraftd/multiraftd/raftcore"
)

func TestStartSettingsSavedFromClusterVersion8(t *testing.T) {
	n := newNode()
	n.cfg = Config{DataDir: t.TempDir(), StartSettings: "settings"}.withDefaults()
	if err := os.Mkdir(filepath.Join(n.cfg.DataDir, storeDir), 0o700); err != nil {
		t.Fatal(err)
	}

	n.writeLastStartInfo(raftcore.Version7)
	before := StartSettingsOffline(n.cfg.DataDir)
	n.writeLastStartInfo(raftcore.Version8)
	if after := StartSettingsOffline(n.cfg.DataDir); before != "" || after != "settings" {
		t.Errorf(`StartSettingsOffline() = %q at version 7 and %q at version 8, want "" and "settings"`, before, after)
	}
}

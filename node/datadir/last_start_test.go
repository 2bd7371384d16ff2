package datadir

import (
	"os"
	"path/filepath"
	"testing"
)

func TestStartSettingsAreSaved(t *testing.T) {
	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, StoreDir), 0o700); err != nil {
		t.Fatal(err)
	}

	if err := (LastStart{Settings: "settings"}).Save(dir); err != nil {
		t.Fatal(err)
	}
	if got := StartSettings(dir); got != "settings" {
		t.Errorf(`StartSettings() = %q, want "settings"`, got)
	}
}

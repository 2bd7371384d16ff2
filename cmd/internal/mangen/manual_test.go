package mangen

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/spf13/cobra"
)

func TestWriteManPagesAndCompletions(t *testing.T) {
	root := &cobra.Command{Use: "prog", Short: "Do something"}
	root.AddCommand(&cobra.Command{Use: "work", Short: "Work", Run: func(*cobra.Command, []string) {}})
	dir := t.TempDir()
	if err := WriteManAndCompletions(root, dir); err != nil {
		t.Fatal(err)
	}

	for _, name := range []string{"man1/prog.1", "man1/prog-work.1", "bash/prog", "zsh/_prog", "fish/prog.fish"} {
		if info, err := os.Stat(filepath.Join(dir, name)); err != nil || info.Size() == 0 {
			t.Errorf("Stat(%s) = %v, %v, want a nonempty generated file", name, info, err)
		}
	}
}

package admin

import (
	"os"
	"testing"
)

// TestRunPassesAllCases runs every case at a small size against real nodes.
func TestRunPassesAllCases(t *testing.T) {
	binDir := os.Getenv("BENCH_TEST_BIN")
	if binDir == "" {
		t.Skip("needs the binaries; run make test-bench")
	}

	if err := Run(t.Context(), []string{"-bin", binDir, "-short"}); err != nil {
		t.Fatal(err)
	}
}

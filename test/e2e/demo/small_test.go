package main

import (
	"context"
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/test/testkit"
)

// This is a small version of `make demo`, with real processes and real kills.
func TestSmallDemoLosesNothing(t *testing.T) {
	testkit.SkipUnlessLong(t, "60,000 records and two kills on real processes")
	bin := t.TempDir()
	build := exec.CommandContext(t.Context(), "go", "build", "-o", bin+"/", "../../../cmd/multiraftd",
		"../../../cmd/mrctl")
	build.Env = append(os.Environ(), "CGO_ENABLED=0") // Disable cgo, as release builds do.
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("go build failed: %v\n%s", err, out)
	}

	ctx, cancel := context.WithTimeout(t.Context(), 4*time.Minute)
	defer cancel()

	err := run(ctx, options{binDir: bin, inputLines: 60_000, leaderKills: 2, killInterval: 2 * time.Second})
	if err != nil {
		t.Fatal(err)
	}
}

package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/node/datadir"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// safetyCopyOf returns the copy that precedes the node's recovery with the given count. It must hold a store.
func safetyCopyOf(t *testing.T, dataDir, count string) string {
	t.Helper()
	stores, err := filepath.Glob(filepath.Join(string(datadir.SafetyCopyOf(dataDir, count+"-*")), datadir.StoreDir))
	if err != nil || len(stores) != 1 {
		t.Fatalf("copies of the store before recovery %s = %v, %v, want one", count, stores, err)
	}
	return filepath.Dir(stores[0])
}

// undoRecovery follows docs/disaster-recovery.md.
func undoRecovery(t *testing.T, dataDir, count string) {
	t.Helper()
	from := safetyCopyOf(t, dataDir, count)
	for _, name := range []string{"store", "journal", "sealed"} {
		must(t, os.RemoveAll(filepath.Join(dataDir, name)))
		if err := os.Rename(filepath.Join(from, name), filepath.Join(dataDir, name)); !os.IsNotExist(err) {
			must(t, err)
		}
	}
}

func TestRecoverAgainAfterUndo(t *testing.T) {
	testkit.SkipUnlessLong(t, "a scenario on real processes")
	t.Parallel()
	c, ctx := startCluster(t)
	_, _, err := openClusterClient(t, c).CreateTopic(ctx, "orders", 2, 3)
	must(t, err)
	must(t, c.WaitHealthy(ctx))
	must(t, c.KillAll())

	dir, backupDir := c.DataDir(1), filepath.Join(t.TempDir(), "backup")
	apply := func() string { return runRecover(ctx, t, c, exitOK, "--data-dir", dir, "--lost", "2,3", "--apply") }
	wantBackupRefused := func() {
		t.Helper()
		appendRoundRobin(ctx, t, openClusterClient(t, c), "orders", "replacement", 10)
		out, err := c.MrctlCommand(ctx, "backup", backupDir, "--incremental").CombinedOutput()
		if err == nil || !strings.Contains(string(out), "start a new backup") {
			t.Errorf("incremental backup after an undo: %v, want it refused:\n%s", err, out)
		}
	}

	// The node has not started, so the second attempt keeps the number.
	apply()
	undoRecovery(t, dir, "1")
	apply()

	must(t, datadir.SafetyCopy(safetyCopyOf(t, dir, "1")).BeginApply())
	runRecover(ctx, t, c, exitDataDirError, "--data-dir", dir)
	if out := apply(); !strings.Contains(out, "Finished the interrupted recovery 1-") {
		t.Errorf("the second run has not finished the interrupted recovery:\n%s", out)
	}

	must(t, c.Start(1))
	appendRoundRobin(ctx, t, openClusterClient(t, c), "orders", "undone", 4)
	mrctlCombinedOutput(ctx, t, c, "backup", backupDir)
	must(t, killNode(c, 1))
	undoRecovery(t, dir, "1")

	apply()
	must(t, c.Start(1))
	wantBackupRefused()
	must(t, killNode(c, 1))
	undoRecovery(t, dir, "2")

	must(t, c.StartAll())
	wantBackupRefused()
}

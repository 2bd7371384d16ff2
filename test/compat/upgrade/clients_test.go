package upgrade

import (
	"path/filepath"
	"strings"
	"testing"
)

// runOldMrctl runs the mrctl of the earlier release.
func (r *upgradeCluster) runOldMrctl(stdin string, args ...string) string {
	r.t.Helper()
	cmd := r.Command(r.ctx, filepath.Join(r.oldRelease.binDirName(), "mrctl"),
		append([]string{"--addr", r.ClientAddrsFlagValue()}, args...)...)
	cmd.Stdin = strings.NewReader(stdin)

	out, err := cmd.Output()
	if err != nil {
		r.t.Fatalf("old mrctl %v failed: %v, %s", args, err, out)
	}
	return string(out)
}

// verifyOldAndNewMrctlRead reads the topic with the current mrctl and with the earlier release's
// mrctl, and checks that both outputs equal want.
func (r *upgradeCluster) verifyOldAndNewMrctlRead(topic, want string) {
	r.t.Helper()
	for build, ctl := range map[string]func(string, ...string) string{
		"this":        r.runMrctl,
		"the earlier": r.runOldMrctl,
	} {
		if got := ctl("", "read", topic, "--from", "start", "--to", "end"); got != want {
			r.t.Errorf("mrctl read %s with %s build returned %d bytes that differ from the expected %d bytes",
				topic, build, len(got), len(want))
		}
	}
}

// The current mrctl and an earlier release's mrctl must be able to read each other's records,
// compressed or not.
func TestOldAndNewClientsInteroperate(t *testing.T) {
	forEachOldRelease(t, testOldAndNewClientsInteroperate)
}

func testOldAndNewClientsInteroperate(t *testing.T, r *upgradeCluster) {
	r.runMrctl("", "topic", "create", "t", "--partitions", "1", "--replicas", "3")
	// The nodes still run the earlier release. If that release does not support compression, mrctl
	// sends this batch uncompressed.
	r.runMrctl(numberedLines(), "append", "t", "--compress", "zstd")
	r.verifyOldAndNewMrctlRead("t", numberedLines())

	dir := filepath.Join(t.TempDir(), "backup")
	r.runMrctl("", "backup", dir)
	r.runOldMrctl("", "restore", dir, "--topic", "t", "--as", "restored")
	r.verifyOldAndNewMrctlRead("restored", numberedLines())

	oldBackup := filepath.Join(t.TempDir(), "backup")
	r.runOldMrctl("", "backup", oldBackup)
	r.rollingRestart("", 1, 2, 3, 4, 5)
	r.runMrctl("", "cluster", "finalize")
	r.runMrctl("", "restore", oldBackup, "--topic", "t", "--as", "upgraded")
	r.verifyOldAndNewMrctlRead("upgraded", numberedLines())

	r.runMrctl(numberedLines(), "append", "t", "--compress", "zstd")
	r.runOldMrctl(numberedLines(), "append", "t")
	r.verifyOldAndNewMrctlRead("t", numberedLines()+numberedLines()+numberedLines())
}

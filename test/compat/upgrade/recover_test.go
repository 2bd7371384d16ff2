package upgrade

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
)

func (r *upgradeCluster) runRecover(build string, id int, args ...string) {
	r.t.Helper()
	cmd := r.Command(r.ctx, "multiraftd", append([]string{"recover", "--data-dir", r.DataDir(id)}, args...)...)
	if build != thisBuild {
		cmd.Path = build
	}
	r.output(cmd, "")
}

// A disaster can interrupt a rolling upgrade, so each build must apply the other's recovery report.
func TestRecoverWithMixedReleases(t *testing.T) {
	r := startOldRelease(t, previousRelease, localcluster.Config{Dir: t.TempDir(), Nodes: 5})
	r.createAndVerifyTopic()
	r.runMrctl("", "topic", "delete", "t0")
	r.must(r.KillAll())

	dir := t.TempDir()
	report := func(id int) string { return filepath.Join(dir, fmt.Sprint(id, ".json")) }
	r.runRecover(r.oldBinary, 1, "--report", report(1))
	r.runRecover(thisBuild, 2, "--report", report(2))

	// Each node reads a report of its own that the other build has written.
	var copies []string
	for i, build := range []string{thisBuild, r.oldBinary} {
		r.runRecover(build, i+1, "--reports", report(1)+","+report(2), "--lost", "3,4,5", "--apply")

		found, err := filepath.Glob(filepath.Join(r.DataDir(i+1), "before-recovery-*"))
		r.must(err)
		copies = append(copies, found...)
	}

	if len(copies) != 2 || filepath.Base(copies[0]) != filepath.Base(copies[1]) {
		t.Errorf("safety copies = %q, want two with the same recovery number", copies)
	}
}

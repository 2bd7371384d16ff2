package upgrade

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/raftcore"
)

// The builds that runRecover can run.
const thisBuild, oldBuild = false, true

// releasesWithRecover lists the releases that have "multiraftd recover".
var releasesWithRecover = releasesWith(raftcore.FeatureMinorityRecovery)

// forEachStoppedRelease runs test on a stopped cluster of each release. The cluster has a deleted topic.
func forEachStoppedRelease(t *testing.T, releases []release, test func(*testing.T, *upgradeCluster)) {
	forEachRelease(t, releases, func(t *testing.T, r *upgradeCluster) {
		r.createAndVerifyTopic()
		r.runMrctl("", "topic", "delete", "t0")

		for id := 5; id >= 1; id-- {
			_, err := r.Stop(id)
			r.must(err)
		}
		test(t, r)
	})
}

func (r *upgradeCluster) runRecover(isOld bool, id int, args ...string) (string, error) {
	cmd := r.Command(r.ctx, "multiraftd", append([]string{"recover", "--data-dir", r.DataDir(id)}, args...)...)
	if isOld {
		cmd.Path = r.oldBinary
	}

	out, err := cmd.CombinedOutput()
	return string(out), err
}

func (r *upgradeCluster) writeRecoveryReport(isOld bool, id int) (path string) {
	r.t.Helper()
	path = filepath.Join(r.t.TempDir(), "report.json")
	if out, err := r.runRecover(isOld, id, "--report", path); err != nil {
		r.t.Fatalf("write the report of node %d: %v: %s", id, err, out)
	}
	return path
}

func TestRecoverWithMixedReleases(t *testing.T) {
	forEachStoppedRelease(t, releasesWithRecover, func(t *testing.T, r *upgradeCluster) {
		reports := r.writeRecoveryReport(oldBuild, 1) + "," + r.writeRecoveryReport(thisBuild, 2)

		// Each node reads a report of its own that the other build has written.
		var copies []string
		for i, build := range []bool{thisBuild, oldBuild} {
			if out, err := r.runRecover(build, i+1, "--reports", reports, "--lost", "3,4,5", "--apply"); err != nil {
				t.Fatalf("recover node %d: %v: %s", i+1, err, out)
			}

			found, err := filepath.Glob(filepath.Join(r.DataDir(i+1), "before-recovery-*"))
			r.must(err)
			copies = append(copies, found...)
		}

		if len(copies) != 2 || filepath.Base(copies[0]) != filepath.Base(copies[1]) {
			t.Errorf("safety copies = %q, want two with the same recovery number", copies)
		}
	})
}

func TestRecoverAfterLostTailRefusesOldRelease(t *testing.T) {
	// The support for a lost tail came with the same release as this feature.
	releases := slices.DeleteFunc(slices.Clone(releasesWithRecover), func(r release) bool {
		return r.has(raftcore.FeatureDeletedTopicRecovery)
	})

	forEachStoppedRelease(t, releases, func(t *testing.T, r *upgradeCluster) {
		r.must(os.WriteFile(filepath.Join(r.DataDir(1), "store", "lost-tail"), nil, 0o600))
		damaged := r.writeRecoveryReport(thisBuild, 1)
		reports := damaged + "," + r.writeRecoveryReport(oldBuild, 2)

		for _, tc := range []struct {
			build bool
			node  int
			want  string
		}{
			{thisBuild, 1, "from an earlier release"},
			{thisBuild, 2, "from an earlier release"},
			{oldBuild, 2, "format"},
		} {
			out, err := r.runRecover(tc.build, tc.node, "--reports", reports, "--lost", "3,4,5", "--apply")
			if err == nil || !strings.Contains(out, tc.want) {
				t.Errorf("recover %+v = %v, want a refusal:\n%s", tc, err, out)
			}
		}

		reports = damaged + "," + r.writeRecoveryReport(thisBuild, 2)
		for id := 1; id <= 2; id++ {
			if out, err := r.runRecover(thisBuild, id, "--reports", reports, "--lost", "3,4,5", "--apply"); err != nil {
				t.Errorf("recover node %d with new reports: %v: %s", id, err, out)
			}
		}
	})
}

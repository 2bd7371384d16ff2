package upgrade

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/test/testkit"
)

// Each build reads the objects that the other one has uploaded.
func TestTieringSurvivesRollback(t *testing.T) {
	r := newUpgradeCluster(t, previousRelease)
	r.startTiering()

	want := "first\n"
	for _, build := range []string{thisBuild, r.oldBinary} {
		r.rollingRestart(build, r.nodes...)
		r.runMrctl("next\n", "append", "events")
		want += "next\n"
		r.awaitRemoteEnd(strings.Count(want, "\n"))

		r.runMrctl("", "remote", "verify", "events")
		if got := r.readTopic("events"); got != want {
			t.Errorf("read %q, want %q", got, want)
		}
	}
}

// The old release wrote no list of topics and no index to the bucket. The upgraded nodes add them.
func TestRestoreFromRemoteReadsOldObjects(t *testing.T) {
	r := newUpgradeCluster(t, lastFullStopRelease)
	dir := r.startTiering()

	r.upgradeWithFullStop()
	for _, pattern := range []string{"*/topics.json", "*/*/*/index/*"} {
		testkit.Eventually(t, "the bucket has "+pattern, func() bool {
			files, err := filepath.Glob(filepath.Join(dir, pattern))
			r.must(err)
			return len(files) > 0
		})
	}

	target := newUpgradeCluster(t, previousRelease)
	target.runMrctl("", "restore", "--from-remote", dir)
	if got := target.readTopic("events"); got != "first\n" {
		t.Errorf("read %q, want the record first", got)
	}
}

// startTiering gives the old nodes a bucket, and moves one record of the topic "events" there. It
// returns the bucket's directory.
func (r *upgradeCluster) startTiering() string {
	dir := r.t.TempDir()
	r.extraFlags = []string{"--remote-storage", dir, "--remote-verify-after", "0"}
	r.rollingRestart(r.oldBinary, r.nodes...)

	r.runMrctl("", "topic", "create", "events", "--partitions", "1", "--replicas", "3")
	r.runMrctl("", strings.Fields("topic alter events --local-retention 1s --config segment.ms=1s")...)
	r.runMrctl("first\n", "append", "events")
	r.awaitRemoteEnd(1)
	return dir
}

func (r *upgradeCluster) awaitRemoteEnd(offset int) {
	r.t.Helper()
	testkit.Eventually(r.t, "all records are remote", func() bool {
		described := r.runMrctl("", "topic", "describe", "events", "-o=json")
		return strings.Contains(described, fmt.Sprintf(`"remote_end":%d,`, offset))
	})
}

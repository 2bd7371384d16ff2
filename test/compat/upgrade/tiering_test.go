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
	r.awaitBucketFiles(dir, "*/topics.json", "*/consumers.json", "*/*/*/index/*")

	target := newUpgradeCluster(t, previousRelease)
	target.runMrctl("", "restore", "--from-remote", dir, "--no-record-times")
	if got := target.readTopic("events"); got != "first\n" {
		t.Errorf("read %q, want the record first", got)
	}
}

// The previous release's first object starts inside a batch, and its bucket has no ACLs.
func TestRestoreFromRemoteReadsOldBucket(t *testing.T) {
	r := newUpgradeCluster(t, previousRelease)
	dir := r.startTiering()

	r.runMrctl("", strings.Fields("topic alter events --config remote.log.copy.disable=true")...)
	r.runMrctl("deleted\nkept\n", "append", "events")
	r.runMrctl("", strings.Fields("topic delete-records events --partition 0 --before 2")...)
	r.runMrctl("", strings.Fields("topic alter events --reset-config remote.log.copy.disable")...)
	r.awaitRemoteEnd(3)
	r.awaitBucketFiles(dir, "*/topics.json", "*/*/*/index/of-*2-*3-2-*")

	target := newUpgradeCluster(t, previousRelease)
	target.upgradeWithFullStop()
	target.runMrctl("", "cluster", "finalize")
	target.runMrctl("", "restore", "--from-remote", dir, "--no-protection", "--no-consumers")
	if got := target.readTopic("events"); got != "kept\n" {
		t.Errorf("read %q, want the record kept", got)
	}
}

// After a rollback, the previous release's mrctl must be able to read what this build has written.
func TestOldMrctlRestoresFromNewBucket(t *testing.T) {
	r := newUpgradeCluster(t, previousRelease)
	dir := r.startTiering()

	r.rollingRestart(thisBuild, r.nodes...)
	r.runMrctl("next\n", "append", "events")
	r.awaitBucketFiles(dir, "*/consumers.json", "*/*/*/index/of-*-*2-0-*")

	target := newUpgradeCluster(t, previousRelease)
	target.runOldMrctl("", "restore", "--from-remote", dir)
	if got := target.readTopic("events"); got != "first\nnext\n" {
		t.Errorf("read %q, want the records first and next", got)
	}
}

func (r *upgradeCluster) awaitBucketFiles(dir string, patterns ...string) {
	for _, pattern := range patterns {
		testkit.Eventually(r.t, "the bucket has "+pattern, func() bool {
			files, err := filepath.Glob(filepath.Join(dir, pattern))
			r.must(err)
			return len(files) > 0
		})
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

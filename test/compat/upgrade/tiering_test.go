package upgrade

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/raftcore"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
)

func (r *upgradeCluster) restartWithRemoteStorage(build, dir string) {
	r.t.Helper()
	for id := 1; id <= 3; id++ {
		_, err := r.Stop(id)
		r.must(err)
		r.SetBinary(id, build)
		r.SetNodeFlags(id, []string{
			"--kafka-addr", r.kafkaAddrs[id], "--remote-storage", dir, "--remote-verify-after", "0",
		})
		r.must(r.Start(id))
		r.must(r.WaitHealthy(r.ctx))
	}
}

func TestTieringRequiresFinalize(t *testing.T) {
	for _, from := range releasesWithout(raftcore.FeatureTieredStorage) {
		t.Run(from.binDirName(), func(t *testing.T) {
			r := startOldRelease(t, from, localcluster.Config{Dir: t.TempDir(), Nodes: 3}, 3*time.Minute)
			r.runMrctl("", "topic", "create", "events", "--partitions", "1", "--replicas", "3")
			r.runMrctl("old\n", "append", "events")

			dir := t.TempDir()
			r.restartWithRemoteStorage("", dir)

			enable := "topic alter events --local-retention 1s --config segment.ms=1s"
			for _, command := range []string{enable, "remote verify events", "remote claim"} {
				out, err := r.tryMrctl("mrctl", 1, strings.Fields(command)...)
				if err == nil || !strings.Contains(out, "cluster finalize") {
					t.Errorf("mrctl %s = %v, want a failure that mentions cluster finalize:\n%s", command, err, out)
				}
			}

			r.runMrctl("", "cluster", "finalize")
			r.runMrctl("", strings.Fields(enable)...)
			r.runMrctl("new\n", "append", "events")
			testkit.Eventually(t, "both records are remote", func() bool {
				return strings.Contains(r.runMrctl("", "topic", "describe", "events", "-o=json"), `"remote_end":2,`)
			})

			r.restartWithRemoteStorage("", dir)
			if got := r.runMrctl("", "read", "events"); got != "old\nnew\n" {
				t.Errorf("read %q, want the records old and new", got)
			}
		})
	}
}

func TestRestoreFromRemoteReadsOldObjects(t *testing.T) {
	for _, from := range releasesWith(raftcore.FeatureTieredStorage) {
		t.Run(from.binDirName(), func(t *testing.T) {
			r := startOldRelease(t, from, localcluster.Config{Dir: t.TempDir(), Nodes: 3}, 3*time.Minute)
			dir := t.TempDir()
			r.restartWithRemoteStorage(r.oldBinary, dir)
			r.runMrctl("", "topic", "create", "events", "--partitions", "1", "--replicas", "3")
			r.runMrctl("", strings.Fields("topic alter events --local-retention 1s --config segment.ms=1s")...)
			r.runMrctl("one\ntwo\n", "append", "events")
			testkit.Eventually(t, "both records are remote", func() bool {
				return strings.Contains(r.runMrctl("", "topic", "describe", "events", "-o=json"), `"remote_end":2,`)
			})

			r.restartWithRemoteStorage("", dir)
			for _, pattern := range []string{"*/topics.json", "*/*/*/index/*"} {
				testkit.Eventually(t, "the bucket has "+pattern, func() bool {
					files, err := filepath.Glob(filepath.Join(dir, pattern))
					r.must(err)
					return len(files) > 0
				})
			}

			// The new files must not disturb the old release after a rollback.
			r.restartWithRemoteStorage(r.oldBinary, dir)
			r.runMrctl("", "remote", "verify", "events")

			target := startOldRelease(t, from, localcluster.Config{Dir: t.TempDir(), Nodes: 3}, time.Minute)
			if out := target.runMrctl("", "restore", "--from-remote", dir, "-o=json"); !strings.Contains(out,
				`"end_offset":2,`) {
				t.Errorf("restore printed %s, want the end offset 2", out)
			}
			if got := target.runMrctl("", "read", "events"); got != "one\ntwo\n" {
				t.Errorf("read %q, want the records one and two", got)
			}
		})
	}
}

package main

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/node"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/nodes"
)

func startWithRemoteDirectory(t *testing.T, dir string) multiRackClusterFixture {
	store, err := node.RemoteDirectory(dir)
	testkit.Must(t, err)
	return multiRackClusterFixture{nodes.Start(t, 1, func(cfg *node.Config) {
		cfg.RemoteStorage, cfg.RemoteVerifyAfter = store, -1
	}), t}
}

// startWithTwoObjects returns a cluster whose topic t has offsets 0 and 1 in one object each.
func startWithTwoObjects(t *testing.T, dir string) multiRackClusterFixture {
	f := startWithRemoteDirectory(t, dir)
	f.wantOutput("topic create t --partitions 1 --config segment.ms=1s --config segment.bytes=1", cli.ExitOK, "")
	f.wantOutput("topic alter t --retention 365d --local-retention 1s", cli.ExitOK, "remote.storage.enable true")
	for range 2 {
		f.wantOutput("append t", cli.ExitOK, "")
		testkit.AdvanceClock(t, time.Second)
	}

	f.awaitOutput("topic describe t", cli.ExitOK, `UPLOAD-BACKLOG PROBLEM 0 2 0 B [1-9]\d* B 0 B -`)
	return f
}

func TestLostObjectRemedyWorks(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		dir := t.TempDir()
		f := startWithTwoObjects(t, dir)
		f.wantOutput("remote verify t", cli.ExitOK, "OBJECTS 2 .* LOST-OBJECTS 0")
		f.wantOutput("remote claim", cli.ExitOK, "This cluster owns")
		f.wantOutput("cluster health", cli.ExitOK, "")

		objects, err := filepath.Glob(filepath.Join(dir, "*", "*", "0", "0*"))
		testkit.Must(t, err)
		testkit.Must(t, os.Remove(objects[0]))
		f.wantOutput("remote verify t -o json", cli.ExitCheckFailed, `"objects":2.*"first_offset":0,"end_offset":1`)
		f.wantOutput("backup "+t.TempDir(), cli.ExitFailed, "the object does not exist")

		_, report := f.run("cluster health")
		remedy := regexp.MustCompile(`mrctl (topic delete-records t \S+ \d+ \S+ \d+)`).FindStringSubmatch(report)
		if remedy == nil {
			t.Fatalf("the health report has no remedy: %s", report)
		}

		f.wantOutput(remedy[1], cli.ExitOK, "now starts at offset 1")
		f.wantOutput("cluster health", cli.ExitOK, "")
		f.wantOutput("remote verify t", cli.ExitOK, "OBJECTS 1 .* LOST-OBJECTS 0")
	})
}

func TestBackupHasRemoteRecords(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		dir, backupDir := t.TempDir(), t.TempDir()
		f := startWithTwoObjects(t, dir)
		f.wantOutput("backup "+filepath.Join(dir, "backup"), cli.ExitFailed, "overlaps with the cluster's")
		link := filepath.Join(t.TempDir(), "link")
		testkit.Must(t, os.Symlink(dir, link))
		f.wantOutput("backup "+filepath.Join(link, "backup"), cli.ExitFailed, "overlaps with the cluster's")
		f.wantOutput("backup "+backupDir, cli.ExitOK, "")

		plain := multiRackClusterFixture{nodes.Start(t, 1), t}
		plain.wantOutput("restore "+backupDir, cli.ExitOK, "topic t is restored without tiered storage")
		plain.wantOutput("read t --from start --to end", cli.ExitOK, "record record")

		tiered := startWithRemoteDirectory(t, t.TempDir())
		tiered.wantOutput("restore "+backupDir, cli.ExitOK, "")
		tiered.awaitOutput("topic describe t", cli.ExitOK, `PROBLEM 0 2 0 B`)
		tiered.wantOutput("read t --from start --to end", cli.ExitOK, "record record")
	})
}

func TestMissingRemoteDirectoryIsReported(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		dir := filepath.Join(t.TempDir(), "typo")
		f := startWithRemoteDirectory(t, dir)
		f.awaitOutput("cluster health", cli.ExitOK, "cannot use the remote storage .*typo.* create or mount")

		file := filepath.Join(t.TempDir(), "topics.yaml")
		testkit.Must(t, os.WriteFile(file, []byte("topics: [{name: t, localRetention: 1d}]"), 0o600))
		f.wantOutput("apply "+file, cli.ExitOK, "")
		f.wantOutput("topic describe t", cli.ExitOK, "local.retention.ms 86400000 remote.storage.enable true")
		f.wantOutput("append t", cli.ExitOK, "")
		f.wantOutput("cluster health", cli.ExitCheckFailed, "create or mount")

		testkit.Must(t, os.Mkdir(dir, 0o700))
		f.awaitOutput("cluster health", cli.ExitOK, "")

		f.wantOutput("topic alter t --local-retention soon", cli.ExitUsage, "invalid --local-retention")
		f.wantOutput("topic alter t --local-retention 1d --config remote.storage.enable=false",
			cli.ExitUsage, "no effect")
		f.wantOutput("topic alter t --config remote.log.delete.on.disable=true", cli.ExitOK, "")
		f.wantOutput("topic alter t --config remote.storage.enable=false", cli.ExitOK, "that are in the bucket")
	})
}

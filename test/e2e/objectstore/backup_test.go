package objectstore

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
)

// fixture is a cluster and an object store for its backups.
type fixture struct {
	*objectStore
	ctx       context.Context
	cluster   *localcluster.Cluster
	binDir    string
	backupURL string
}

func newFixture(t *testing.T) *fixture {
	t.Helper()
	r := &fixture{
		objectStore: newObjectStore(t),
		binDir:      os.Getenv("S3_TEST_BIN"),
		backupURL:   "s3://" + bucket + "/nightly",
	}

	ctx, cancel := context.WithTimeout(t.Context(), 8*time.Minute)
	t.Cleanup(cancel)
	r.ctx = ctx
	r.cluster = r.newCluster()
	return r
}

func (r *fixture) newCluster(flags ...string) *localcluster.Cluster {
	r.Helper()
	c, err := localcluster.New(localcluster.Config{Bin: r.binDir, Dir: r.TempDir(), Flags: flags})
	if err != nil {
		r.Fatal(err)
	}

	r.Cleanup(func() {
		if err := c.Close(); err != nil {
			r.Error(err)
		}
	})

	if err := c.StartAll(); err != nil {
		r.Fatal(err)
	}
	if err := c.WaitHealthy(r.ctx); err != nil {
		r.Fatal(err)
	}
	return c
}

// mrctlCommand returns an mrctl command with the object store's address and credentials.
func (r *fixture) mrctlCommand(c *localcluster.Cluster, args ...string) *exec.Cmd {
	cmd := c.MrctlCommand(r.ctx, args...)
	cmd.Env = append(os.Environ(), "AWS_ENDPOINT_URL="+r.url(), "AWS_ACCESS_KEY_ID="+accessKey,
		"AWS_SECRET_ACCESS_KEY="+secretKey)
	return cmd
}

func (r *fixture) runMrctl(c *localcluster.Cluster, args ...string) (stdout, stderr string, err error) {
	var out, says bytes.Buffer
	cmd := r.mrctlCommand(c, args...)
	cmd.Stdout = &out
	cmd.Stderr = &says
	err = cmd.Run()
	return out.String(), says.String(), err
}

func (r *fixture) mustRunMrctl(c *localcluster.Cluster, args ...string) string {
	r.Helper()
	out, says, err := r.runMrctl(c, args...)
	if err != nil {
		r.Fatalf("mrctl %v: %v\n%s", args, err, says)
	}
	return out
}

// startContinuousBackup starts a process that takes a backup every second.
func (r *fixture) startContinuousBackup(logFile string) *localcluster.Process {
	r.Helper()
	p, err := localcluster.StartProcess(r.mrctlCommand(r.cluster, "backup", r.backupURL, "--every", "1s",
		"--keep", "8"), logFile)
	if err != nil {
		r.Fatal(err)
	}

	r.Cleanup(func() {
		if p.Running() {
			if _, err := p.Kill(); err != nil {
				r.Error(err)
			}
		}
	})
	return p
}

// waitForLogMessage waits until text occurs in the log file at least the given number of times.
func (r *fixture) waitForLogMessage(logFile, text string, count int) {
	r.Helper()
	r.waitUntil(fmt.Sprintf("%d times %q", count, text), func() error {
		b, err := os.ReadFile(logFile)
		if n := strings.Count(string(b), text); err == nil && n < count {
			err = fmt.Errorf("%d so far:\n%s", n, b)
		}
		return err
	})
}

// startLoad starts appending to a topic, for longer than the test runs.
func (r *fixture) startLoad() *localcluster.Process {
	r.Helper()
	p, err := localcluster.StartProcess(r.cluster.Command(r.ctx, "mrbench", "append",
		"--addr", r.cluster.ClientAddrsFlagValue(), "--topic", "orders", "--create", "--partitions", "6",
		"--replicas", "3",
		"--size", "1000", "--rate", "500", "--duration", "8m"), filepath.Join(r.TempDir(), "load"))
	if err != nil {
		r.Fatal(err)
	}

	r.Cleanup(func() {
		if p.Running() {
			if _, err := p.Kill(); err != nil {
				r.Error(err)
			}
		}
	})

	r.waitUntil("the topic is there", func() error {
		_, _, err := r.runMrctl(r.cluster, "topic", "describe", "orders")
		return err
	})
	return p
}

func TestContinuousBackupAndRestore(t *testing.T) {
	r := newFixture(t)
	load := r.startLoad()
	log := filepath.Join(t.TempDir(), "keeper")
	backups := r.startContinuousBackup(log)
	r.waitForLogMessage(log, "restore points", 4)

	// Existing backups must survive an outage of the object store, and backups must resume
	// afterwards.
	r.stop()
	r.waitForLogMessage(log, "backup failed: ", 1)
	r.start()
	r.waitForLogMessage(log, "restore points", 6)

	// Kill the backup process repeatedly. The previous backup must stay intact, and the next
	// process must resume.
	for i := range 3 {
		if _, err := backups.Kill(); err != nil {
			t.Fatal(err)
		}
		r.mustRunMrctl(r.cluster, "backup", "verify", r.backupURL)
		again := filepath.Join(t.TempDir(), fmt.Sprint("keeper", i))
		backups = r.startContinuousBackup(again)
		r.waitForLogMessage(again, "restore points", 2)
		log = again
	}

	r.waitForLogMessage(log, "restore points: 8", 1)
	if _, err := backups.Kill(); err != nil {
		t.Fatal(err)
	}
	if _, err := load.Kill(); err != nil {
		t.Fatal(err)
	}

	var shown struct {
		Points []struct{ Ended time.Time }
	}
	err := json.Unmarshal([]byte(r.mustRunMrctl(r.cluster, "backup", "show", r.backupURL, "-o", "json")), &shown)
	if err != nil || len(shown.Points) != 8 {
		t.Fatalf("mrctl backup show = %+v, %v, want 8 restore points", shown, err)
	}

	t.Log(r.mustRunMrctl(r.cluster, "backup", "rehearse", r.backupURL))

	// Restore to another cluster, both in full and to a point in time, and compare every record.
	r.mustRunMrctl(r.cluster, "backup", r.backupURL, "--keep", "8")
	other := r.newCluster()
	r.mustRunMrctl(other, "restore", r.backupURL)
	r.mustRunMrctl(other, "restore", r.backupURL, "--topic", "orders", "--as", "before",
		"--until", shown.Points[3].Ended.Format(time.RFC3339Nano))

	for partition := range 6 {
		args := []string{"--partition", fmt.Sprint(partition), "--print", "offset,key,value"}
		want := r.mustRunMrctl(r.cluster, append([]string{"read", "orders"}, args...)...)
		if got := r.mustRunMrctl(other, append([]string{"read", "orders"}, args...)...); got != want || want == "" {
			t.Errorf("partition %d: read %d bytes after the restore, want the same non-empty content as the "+
				"source (%d bytes)", partition, len(got), len(want))
		}

		got := r.mustRunMrctl(other, append([]string{"read", "before"}, args...)...)
		if !strings.HasPrefix(want, got) || len(got) == 0 || len(got) >= len(want) {
			t.Errorf("partition %d: read %d bytes after restore --until, want a non-empty proper prefix of the "+
				"source's %d bytes", partition, len(got), len(want))
		}
	}
}

func TestBackupExplainsObjectStoreErrors(t *testing.T) {
	r := newFixture(t)
	for _, tt := range []struct{ env, place, says string }{
		{"", "s3://other/x", "bucket other does not exist"},
		{"AWS_ACCESS_KEY_ID=nobody", r.backupURL, "check AWS_ACCESS_KEY_ID"},
		{"AWS_SECRET_ACCESS_KEY=wrong", r.backupURL, "check AWS_SECRET_ACCESS_KEY"},
		{"AWS_ENDPOINT_URL=http://127.0.0.1:1", r.backupURL, "is unreachable"},
	} {
		cmd := r.mrctlCommand(r.cluster, "backup", tt.place, "--timeout", "5s")
		if tt.env != "" {
			cmd.Env = append(cmd.Env, tt.env)
		}
		if out, err := cmd.CombinedOutput(); err == nil || !strings.Contains(string(out), tt.says) {
			t.Errorf("%s mrctl backup %s = %v, want a failure with %q:\n%s", tt.env, tt.place, err, tt.says, out)
		}
	}
}

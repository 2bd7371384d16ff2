package upgrade

import (
	"path/filepath"
	"strings"
	"testing"
)

// runOldCtl runs the mrctl of the earlier release.
func (r *fixture) runOldCtl(stdin string, args ...string) string {
	r.t.Helper()
	cmd := r.Command(r.ctx, filepath.Join(r.oldRelease.dir(), "mrctl"), append([]string{"--addr", r.Addr()}, args...)...)
	cmd.Stdin = strings.NewReader(stdin)
	out, err := cmd.Output()
	if err != nil {
		r.t.Fatalf("the earlier mrctl %v: %v, %s", args, err, out)
	}
	return string(out)
}

// readWithBothClients checks that the current and the earlier mrctl both read want from the topic.
func (r *fixture) readWithBothClients(topic, want string) {
	r.t.Helper()
	for build, ctl := range map[string]func(string, ...string) string{"this": r.ctl, "the earlier": r.runOldCtl} {
		if got := ctl("", "read", topic, "--from", "start", "--to", "end"); got != want {
			r.t.Errorf("%s build reads %d bytes of %s, want %d", build, len(got), topic, len(want))
		}
	}
}

// Clients of both builds read what either one appends, compressed or not.
func TestClientsOfBothBuilds(t *testing.T) { forEachRelease(t, testClientsOfBothBuilds) }

func testClientsOfBothBuilds(t *testing.T, r *fixture) {
	r.ctl("", "topic", "create", "t", "--partitions", "1", "--replicas", "3")
	// The client sends this batch uncompressed if the nodes run the earlier release.
	r.ctl(numberedLines(), "append", "t", "--compress", "zstd")
	r.readWithBothClients("t", numberedLines())
	dir := filepath.Join(t.TempDir(), "backup")
	r.ctl("", "backup", dir)
	r.runOldCtl("", "restore", dir, "--topic", "t", "--as", "restored")
	r.readWithBothClients("restored", numberedLines())
	r.rollingRestart("", 1, 2, 3, 4, 5)
	r.ctl("", "cluster", "finalize")
	r.ctl(numberedLines(), "append", "t", "--compress", "zstd")
	r.runOldCtl(numberedLines(), "append", "t")
	r.readWithBothClients("t", numberedLines()+numberedLines()+numberedLines())
}

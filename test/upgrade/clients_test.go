package upgrade

import (
	"path/filepath"
	"strings"
	"testing"
)

// earlierCtl runs the mrctl of the earlier build.
func (r *rig) earlierCtl(stdin string, args ...string) string {
	r.t.Helper()
	cmd := r.Command(r.ctx, filepath.Join(r.from.dir(), "mrctl"), append([]string{"--addr", r.Addr()}, args...)...)
	cmd.Stdin = strings.NewReader(stdin)
	out, err := cmd.Output()
	if err != nil {
		r.t.Fatalf("the earlier mrctl %v: %v, %s", args, err, out)
	}
	return string(out)
}

// both reads a topic by clients of both builds.
func (r *rig) both(topic, want string) {
	r.t.Helper()
	for build, ctl := range map[string]func(string, ...string) string{"this": r.ctl, "the earlier": r.earlierCtl} {
		if got := ctl("", "read", topic, "--from", "start", "--to", "end"); got != want {
			r.t.Errorf("%s build reads %d bytes of %s, want %d", build, len(got), topic, len(want))
		}
	}
}

// Clients of both builds read what either one appends, compressed or not.
func TestClientsOfBothBuilds(t *testing.T) { eachRelease(t, testClientsOfBothBuilds) }

func testClientsOfBothBuilds(t *testing.T, r *rig) {
	r.ctl("", "topic", "create", "t", "--partitions", "1", "--replicas", "3")
	r.ctl(numbers(), "append", "t", "--compress", "zstd") // nodes of the earlier build get it without
	r.both("t", numbers())
	dir := filepath.Join(t.TempDir(), "backup")
	r.ctl("", "backup", dir)
	r.earlierCtl("", "restore", dir, "--topic", "t", "--as", "restored")
	r.both("restored", numbers())
	r.restart("", 1, 2, 3, 4, 5)
	r.ctl("", "cluster", "finalize")
	r.ctl(numbers(), "append", "t", "--compress", "zstd")
	r.earlierCtl(numbers(), "append", "t")
	r.both("t", numbers()+numbers()+numbers())
}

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

	"github.com/multiraftd/multiraftd/test/localcluster"
)

// rig is a cluster under load, and backups of it in a store.
type rig struct {
	*store
	ctx     context.Context
	cluster *localcluster.Cluster
	bin     string
	place   string
}

func newRig(t *testing.T) *rig {
	t.Helper()
	r := &rig{store: newStore(t), bin: os.Getenv("S3_TEST_BIN"), place: "s3://" + bucket + "/nightly"}
	ctx, cancel := context.WithTimeout(t.Context(), 8*time.Minute)
	t.Cleanup(cancel)
	r.ctx = ctx
	r.cluster = r.newCluster()
	return r
}

func (r *rig) newCluster() *localcluster.Cluster {
	r.Helper()
	c, err := localcluster.New(localcluster.Config{Bin: r.bin, Dir: r.TempDir()})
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
	if err := c.Healthy(r.ctx); err != nil {
		r.Fatal(err)
	}
	return c
}

// command is mrctl with the store's address and keys.
func (r *rig) command(c *localcluster.Cluster, args ...string) *exec.Cmd {
	cmd := c.Ctl(r.ctx, args...)
	cmd.Env = append(os.Environ(), "AWS_ENDPOINT_URL="+r.url(), "AWS_ACCESS_KEY_ID="+accessKey, "AWS_SECRET_ACCESS_KEY="+secretKey)
	return cmd
}

func (r *rig) try(c *localcluster.Cluster, args ...string) (stdout, stderr string, err error) {
	var out, says bytes.Buffer
	cmd := r.command(c, args...)
	cmd.Stdout, cmd.Stderr = &out, &says
	err = cmd.Run()
	return out.String(), says.String(), err
}

func (r *rig) must(c *localcluster.Cluster, args ...string) string {
	r.Helper()
	out, says, err := r.try(c, args...)
	if err != nil {
		r.Fatalf("mrctl %v: %v\n%s", args, err, says)
	}
	return out
}

// keeper starts backups every second.
func (r *rig) keeper(log string) *localcluster.Process {
	r.Helper()
	p, err := localcluster.Launch(r.command(r.cluster, "backup", r.place, "--every", "1s", "--keep", "8"), log)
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

// waitFor waits until a log has so many lines with a text.
func (r *rig) waitFor(log, text string, lines int) {
	r.Helper()
	r.until(fmt.Sprintf("%d times %q", lines, text), func() error {
		b, err := os.ReadFile(log)
		if n := strings.Count(string(b), text); err == nil && n < lines {
			err = fmt.Errorf("%d so far:\n%s", n, b)
		}
		return err
	})
}

// load appends to a topic, for longer than the test takes.
func (r *rig) load() *localcluster.Process {
	r.Helper()
	p, err := localcluster.Launch(r.cluster.Command(r.ctx, "mrbench", "append", "--addr", r.cluster.Addr(), "--topic", "orders", "--create", "--partitions", "6", "--replicas", "3",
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
	r.until("the topic is there", func() error {
		_, _, err := r.try(r.cluster, "topic", "describe", "orders")
		return err
	})
	return p
}

func TestANightOfBackups(t *testing.T) {
	r := newRig(t)
	load := r.load()
	log := filepath.Join(t.TempDir(), "keeper")
	keeper := r.keeper(log)
	r.waitFor(log, "restore points", 4)

	// The store is away for a while: what is there stays, and backups go on when it is back.
	r.stop()
	r.waitFor(log, "backup failed: ", 1)
	r.start()
	r.waitFor(log, "restore points", 6)

	// Killed in the middle of a backup, again and again: the one before is whole, and the next one goes on.
	for i := range 3 {
		if _, err := keeper.Kill(); err != nil {
			t.Fatal(err)
		}
		r.must(r.cluster, "backup", "verify", r.place)
		again := filepath.Join(t.TempDir(), fmt.Sprint("keeper", i))
		keeper = r.keeper(again)
		r.waitFor(again, "restore points", 2)
		log = again
	}
	r.waitFor(log, "restore points: 8", 1)
	if _, err := keeper.Kill(); err != nil {
		t.Fatal(err)
	}
	if _, err := load.Kill(); err != nil {
		t.Fatal(err)
	}

	var shown struct {
		Points []struct{ Ended time.Time }
	}
	if err := json.Unmarshal([]byte(r.must(r.cluster, "backup", "show", r.place, "-o", "json")), &shown); err != nil || len(shown.Points) != 8 {
		t.Fatalf("%+v, %v", shown, err)
	}
	t.Log(r.must(r.cluster, "backup", "rehearse", r.place))

	// Another cluster gets all, and, from before a moment, what had been stored then: record for record.
	r.must(r.cluster, "backup", r.place, "--keep", "8")
	other := r.newCluster()
	r.must(other, "restore", r.place)
	r.must(other, "restore", r.place, "--topic", "orders", "--as", "before", "--until", shown.Points[3].Ended.Format(time.RFC3339))
	for partition := range 6 {
		args := []string{"--partition", fmt.Sprint(partition), "--print", "offset,key,value"}
		want := r.must(r.cluster, append([]string{"read", "orders"}, args...)...)
		if got := r.must(other, append([]string{"read", "orders"}, args...)...); got != want || want == "" {
			t.Errorf("partition %d: %d bytes came back as %d", partition, len(want), len(got))
		}
		if got := r.must(other, append([]string{"read", "before"}, args...)...); !strings.HasPrefix(want, got) || len(got) == 0 || len(got) >= len(want) {
			t.Errorf("partition %d before the moment: %d bytes of %d", partition, len(got), len(want))
		}
	}
}

func TestWhatIsWrongWithTheStoreIsSaid(t *testing.T) {
	r := newRig(t)
	for _, tt := range []struct{ env, place, says string }{
		{"", "s3://other/x", "bucket other does not exist"},
		{"AWS_ACCESS_KEY_ID=nobody", r.place, "check AWS_ACCESS_KEY_ID"},
		{"AWS_SECRET_ACCESS_KEY=wrong", r.place, "check AWS_SECRET_ACCESS_KEY"},
		{"AWS_ENDPOINT_URL=http://127.0.0.1:1", r.place, "is unreachable"},
	} {
		cmd := r.command(r.cluster, "backup", tt.place, "--timeout", "5s")
		if tt.env != "" {
			cmd.Env = append(cmd.Env, tt.env)
		}
		if out, err := cmd.CombinedOutput(); err == nil || !strings.Contains(string(out), tt.says) {
			t.Errorf("%s %s: %v\n%s", tt.env, tt.place, err, out)
		}
	}
}

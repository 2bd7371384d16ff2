package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/multiraftd/multiraftd/client/backup"
	"github.com/multiraftd/multiraftd/client/clienttest"
)

// night is a keeper whose clock jumps to whenever it waits for.
type night struct {
	*ctl
	keeper
	out, said bytes.Buffer
	clock     time.Time
	waits     []time.Duration
}

// newNight makes backups into a folder each hour, until it has waited so often.
func newNight(c *ctl, dir string, hours int) *night {
	n := &night{ctl: c, clock: time.Now()}
	cmd := &cobra.Command{}
	cmd.SetOut(&n.out)
	cmd.SetErr(&n.said)
	ctx, cancel := context.WithCancel(c.Context())
	cmd.SetContext(ctx)
	o := &options{addrs: strings.Join(c.cluster.Addrs(), ","), timeout: 2 * time.Second, output: "text"}
	n.keeper = keeper{backupOptions: &backupOptions{options: o, every: "1h", Options: backup.Options{Keep: 4}}, cmd: cmd, every: time.Hour, where: dir, place: backup.Folder(dir),
		now: func() time.Time { return n.clock },
		wait: func(_ context.Context, until time.Time) {
			if len(n.waits) == hours {
				cancel()
				return
			}
			n.waits = append(n.waits, max(0, until.Sub(n.clock)).Round(time.Minute))
			if until.After(n.clock) {
				n.clock = until
			}
		}}
	return n
}

func TestABackupIsMadeEachHourAndTheLastFewAreKept(t *testing.T) {
	c, dir := start(t, 1), filepath.Join(t.TempDir(), "backup")
	c.cluster.CreateTopic("a", 1)
	c.must(numbers(10), "append", "a")
	n := newNight(c, dir, 6)
	if err := n.keeper.run(n.cmd.Context()); err != nil {
		t.Fatal(err)
	}
	if fmt.Sprint(n.waits) != "[0s 1h0m0s 1h0m0s 1h0m0s 1h0m0s 1h0m0s]" || strings.Count(n.out.String(), "\n") != 6 || !strings.Contains(n.out.String(), "backed up 10 new records") {
		t.Errorf("waits: %v\n%s%s", n.waits, n.out.String(), n.said.String())
	}
	m, err := backup.Load(dir)
	if err != nil || len(m.Points) != 4 {
		t.Errorf("%+v, %v", m, err)
	}
	// One that is started again goes on in time, and makes none before.
	n = newNight(c, dir, 1)
	if err := n.keeper.run(n.cmd.Context()); err != nil || fmt.Sprint(n.waits) != "[1h0m0s]" || !strings.Contains(n.said.String(), "the next backup is due at") {
		t.Errorf("%v, waits: %v\n%s", err, n.waits, n.said.String())
	}
}

func TestABackupThatFailsIsTriedAgainUnlessItIsTheFirst(t *testing.T) {
	c, dir := start(t, 1), filepath.Join(t.TempDir(), "backup")
	c.cluster.CreateTopic("a", 1)
	away := true
	c.cluster.SetFault(func(clienttest.Call) clienttest.Fault {
		if away {
			return clienttest.NoLeader
		}
		return clienttest.None
	})
	n := newNight(c, dir, 5)
	n.timeout = 50 * time.Millisecond
	if err := n.keeper.run(n.cmd.Context()); err == nil || len(n.waits) != 1 {
		t.Fatalf("the first: %v, waits: %v", err, n.waits)
	}
	away = false
	n = newNight(c, dir, 5)
	wait := n.wait
	n.wait = func(ctx context.Context, until time.Time) {
		wait(ctx, until)
		away = len(n.waits) == 2 || len(n.waits) == 3
		if n.timeout = 10 * time.Second; away {
			n.timeout = 50 * time.Millisecond
		}
	}
	if err := n.keeper.run(n.cmd.Context()); err != nil || fmt.Sprint(n.waits) != "[0s 1h0m0s 1m0s 2m0s 57m0s]" && fmt.Sprint(n.waits) != "[0s 1h0m0s 1m0s 2m0s 1h0m0s]" {
		t.Errorf("%v, waits: %v\n%s%s", err, n.waits, n.out.String(), n.said.String())
	}
	if said := n.said.String(); strings.Count(said, "backup failed: ") != 2 || !strings.Contains(said, "retrying at") {
		t.Error(said)
	}
}

func TestWhatIsTypedForBackupsSaysWhatIsWrong(t *testing.T) {
	c, dir := backedUp(t)
	for _, name := range []string{"AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_S3", "AWS_SHARED_CREDENTIALS_FILE", "AWS_PROFILE"} {
		t.Setenv(name, "")
	}
	t.Setenv("HOME", t.TempDir())
	for _, tt := range []struct {
		says string
		args []string
	}{
		{`invalid --every "soon": the value must be a duration of at least 1s`, []string{"backup", dir, "--every", "soon"}},
		{`invalid --keep "0": the number of backups to keep must be`, []string{"backup", dir, "--keep", "0"}},
		{`"s3:" has no valid bucket name; use s3://BUCKET/PATH`, []string{"backup", "s3:"}},
		{`"s3://" has no valid bucket name`, []string{"restore", "s3://"}},
		{"set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY", []string{"backup", "verify", "s3://b/p/"}},
		{"no such file", []string{"backup", "show", "s3://backups", "--s3-credentials", filepath.Join(dir, "no")}},
		{`--until: invalid time "soon"`, []string{"restore", dir, "--until", "soon"}},
		{"is in the future", []string{"restore", dir, "--until", "2126-01-01"}},
		{`--users must be add or none, not "all"`, []string{"restore", dir, "--users", "all"}},
	} {
		if r := c.run(nil, tt.args...); r.code != exitUsage || !strings.Contains(r.stderr, tt.says) || r.stdout != "" {
			t.Errorf("mrctl %v: %+v, want %q", tt.args, r, tt.says)
		}
	}
	t.Setenv("AWS_ACCESS_KEY_ID", "id")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "secret")
	if r := c.run(nil, "backup", "s3://backups", "--s3-endpoint", "localhost:8333"); r.code != exitUsage || !strings.Contains(r.stderr, "use https://HOST or http://HOST:PORT") {
		t.Errorf("%+v", r)
	}
	if r := c.run(nil, "backup", "s3://backups", "--s3-endpoint", "http://127.0.0.1:1"); r.code != exitFailed || !strings.Contains(r.stderr, "the object store at http://127.0.0.1:1 is unreachable") {
		t.Errorf("%+v", r)
	}
	if _, err := os.Stat(dir); err != nil {
		t.Error(err)
	}
}

func TestPointsAreShownAndOneOfThemRestored(t *testing.T) {
	c, dir := start(t, 1), filepath.Join(t.TempDir(), "backup")
	c.cluster.CreateTopic("a", 1)
	for range 3 {
		c.must(numbers(5), "append", "a")
		c.must("", "backup", dir, "--keep", "2")
	}
	if out := strings.Join(strings.Fields(c.must("", "backup", "show", dir)), " "); !strings.Contains(out, "POINT TOPICS RECORDS") || !strings.Contains(out, " 1 10 ") || !strings.Contains(out, " 1 15 ") {
		t.Error(out)
	}
	if out := c.must("", "backup", "verify", dir, "-o", "json"); !strings.Contains(out, `"points":2`) || !strings.Contains(out, `"ok":true`) {
		t.Error(out)
	}
	to := start(t, 1)
	if out := to.must("", "restore", dir, "--replicas", "1", "-o", "json"); !strings.Contains(out, `"records":15`) {
		t.Error(out)
	}
}

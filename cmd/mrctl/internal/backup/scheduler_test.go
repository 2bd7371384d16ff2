package backup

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
	"google.golang.org/grpc"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/client/backup"
	"github.com/multiraftd/multiraftd/client/clienttest"
	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/test/testkit"
)

func startCluster(t *testing.T) *clienttest.Cluster {
	t.Helper()
	c, err := clienttest.StartOn(testkit.NetworkOf(t).Listen, clienttest.DefaultClusterID, testkit.ReserveAddr(t))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

func dialOptions(t *testing.T) []grpc.DialOption {
	return []grpc.DialOption{grpc.WithContextDialer(testkit.NetworkOf(t).Dial)}
}

// appendRecords appends n records to partition 0 of a topic.
func appendRecords(t *testing.T, cluster *clienttest.Cluster, topic string, n int) {
	t.Helper()
	c, err := client.Open(client.Config{Addrs: cluster.Addrs(), DialOptions: dialOptions(t)})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()

	p, err := c.NewProducer(t.Context(), topic, client.ProducerConfig{})
	if err != nil {
		t.Fatal(err)
	}

	for i := range n {
		if _, err := p.Append(t.Context(), 0, client.Record{Value: fmt.Append(nil, i)}); err != nil {
			t.Fatal(err)
		}
	}

	if err := p.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
}

// testScheduler is a scheduler with a fake clock, which jumps forward instead of waiting.
type testScheduler struct {
	backupScheduler
	out, stderr   bytes.Buffer
	fakeNow       time.Time
	waitDurations []time.Duration
}

// newTestScheduler returns a scheduler that backs up into dir every hour. It stops after it has
// waited waitsMax times.
func newTestScheduler(t *testing.T, c *clienttest.Cluster, dir string, waitsMax int) *testScheduler {
	n := &testScheduler{fakeNow: time.Now()}
	cmd := &cobra.Command{}
	cmd.SetOut(&n.out)
	cmd.SetErr(&n.stderr)

	ctx, cancel := context.WithCancel(t.Context())
	cmd.SetContext(ctx)
	o := &cli.Options{NodeAddrs: strings.Join(c.Addrs(), ","), Timeout: 2 * time.Second, OutputFormat: "text"}
	o.DialOptions = dialOptions(t)
	n.backupScheduler = backupScheduler{
		backupOptions: &backupOptions{Options: o, intervalFlag: "1h", clientBackupOptions: backup.Options{Keep: 4}},
		cmd:           cmd,
		interval:      time.Hour,
		location:      dir,
		destination:   backup.Folder(dir),
		now:           func() time.Time { return n.fakeNow },
		waitUntil: func(_ context.Context, until time.Time) {
			if len(n.waitDurations) == waitsMax {
				cancel()
				return
			}
			n.waitDurations = append(n.waitDurations, max(0, until.Sub(n.fakeNow)).Round(time.Minute))
			if until.After(n.fakeNow) {
				n.fakeNow = until
			}
		},
	}
	return n
}

func TestSchedulerRunsHourlyAndKeepsLastN(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := startCluster(t)
		dir := filepath.Join(t.TempDir(), "backup")
		c.CreateTopic("a", 1)
		appendRecords(t, c, "a", 10)

		n := newTestScheduler(t, c, dir, 6)
		if err := n.backupScheduler.run(n.cmd.Context()); err != nil {
			t.Fatal(err)
		}

		if fmt.Sprint(n.waitDurations) != "[0s 1h0m0s 1h0m0s 1h0m0s 1h0m0s 1h0m0s]" ||
			strings.Count(n.out.String(), "\n") != 6 || !strings.Contains(n.out.String(), "backed up 10 new records") {
			t.Errorf("the scheduler waited %v, want 0s then 5 times 1h, and 6 output lines including a backup of 10 "+
				"new records:\n%s%s", n.waitDurations, n.out.String(), n.stderr.String())
		}

		m, err := backup.Load(dir)
		if err != nil || len(m.Points) != 4 {
			t.Errorf("backup.Load() = %+v, %v, want 4 restore points", m, err)
		}

		// After a restart, the scheduler must wait until the next hourly backup is due instead of
		// making a backup immediately.
		n = newTestScheduler(t, c, dir, 1)
		if err := n.backupScheduler.run(n.cmd.Context()); err != nil || fmt.Sprint(n.waitDurations) != "[1h0m0s]" ||
			!strings.Contains(n.stderr.String(), "the next backup is due at") {
			t.Errorf(
				"run() after a restart = %v with waits %v, want nil, one 1h wait and the next due "+
					"time in stderr:\n%s", err, n.waitDurations, n.stderr.String())
		}
	})
}

func TestSchedulerRetriesAllButFirstBackup(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		c := startCluster(t)
		dir := filepath.Join(t.TempDir(), "backup")
		c.CreateTopic("a", 1)
		leaderless := true
		c.SetFault(func(clienttest.Call) clienttest.Fault {
			if leaderless {
				return clienttest.NoLeader
			}
			return clienttest.None
		})

		n := newTestScheduler(t, c, dir, 5)
		n.Timeout = 50 * time.Millisecond
		if err := n.backupScheduler.run(n.cmd.Context()); err == nil || len(n.waitDurations) != 1 {
			t.Fatalf("run() with a failing first backup = %v with waits %v, want an error after one wait",
				err, n.waitDurations)
		}

		leaderless = false
		n = newTestScheduler(t, c, dir, 5)
		wait := n.waitUntil
		n.waitUntil = func(ctx context.Context, until time.Time) {
			wait(ctx, until)
			leaderless = len(n.waitDurations) == 2 || len(n.waitDurations) == 3
			n.Timeout = 10 * time.Second
			if leaderless {
				n.Timeout = 50 * time.Millisecond
			}
		}

		err := n.backupScheduler.run(n.cmd.Context())
		if err != nil ||
			fmt.Sprint(n.waitDurations) != "[0s 1h0m0s 1m0s 2m0s 57m0s]" &&
				fmt.Sprint(n.waitDurations) != "[0s 1h0m0s 1m0s 2m0s 1h0m0s]" {
			t.Errorf("run() with two failing backups = %v with waits %v, want nil and waits 0s, 1h, 1m, 2m, "+
				"then 57m or 1h:\n%s%s", err, n.waitDurations, n.out.String(), n.stderr.String())
		}

		stderr := n.stderr.String()
		if strings.Count(stderr, "backup failed: ") != 2 || !strings.Contains(stderr, "retrying at") {
			t.Errorf("the scheduler logged %q, want 2 failed backups and a retry time", stderr)
		}
	})
}

// Early retries would push the intact restore points out of the backup.
func TestSchedulerKeepsIntervalAfterLostFile(t *testing.T) {
	testkit.WithFakeClock(t, func(t *testing.T) {
		c, dir := startCluster(t), filepath.Join(t.TempDir(), "backup")
		c.CreateTopic("a", 1)
		appendRecords(t, c, "a", 10)
		n := newTestScheduler(t, c, dir, 1)
		testkit.Must(t, n.run(n.cmd.Context()))

		c.DeleteRecords("a", 0, 10)
		testkit.Must(t, os.RemoveAll(filepath.Join(dir, "topic-1")))
		n = newTestScheduler(t, c, dir, 5)
		testkit.Must(t, n.run(n.cmd.Context()))

		failures := strings.Count(n.stderr.String(), "backup failed: ")
		if fmt.Sprint(n.waitDurations) != "[1h0m0s 1h0m0s 1h0m0s 1h0m0s 1h0m0s]" || failures != 3 {
			t.Errorf("the scheduler waited %v, want 1h each time, and 3 failures until --keep drops the damaged "+
				"restore point:\n%s", n.waitDurations, &n.stderr)
		}
	})
}

//go:build linux

package main

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/proto/recordbatch"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
)

// mrctlStdout runs mrctl against the cluster and returns its stdout. It fails the test on error.
func mrctlStdout(ctx context.Context, t *testing.T, c *localcluster.Cluster, args ...string) string {
	t.Helper()
	out, errOut, err := runMrctlAllowingFailure(ctx, c, args...)
	if err != nil {
		t.Fatalf("mrctl %v failed: %v\n%s", args, err, errOut)
	}
	return out
}

func runMrctlAllowingFailure(
	ctx context.Context, c *localcluster.Cluster, args ...string,
) (stdout, stderr string, err error) {
	var out, errOut strings.Builder
	cmd := c.MrctlCommand(ctx, args...)
	cmd.Stdout = &out
	cmd.Stderr = &errOut
	err = cmd.Run()
	return out.String(), errOut.String(), err
}

// outputDigest is the size and hash of a command's output. Whole topics are too large to compare in
// memory.
type outputDigest struct {
	lineCount, byteCount int
	sum                  [sha256.Size]byte
}

// digestRecords returns the size and hash of a partition's records below toOffset. The hash covers
// the JSON output of "mrctl read", so it includes offsets, timestamps, keys, values and headers.
func digestRecords(
	ctx context.Context, t *testing.T, c *localcluster.Cluster, topic string, partition int, toOffset string,
) outputDigest {
	t.Helper()
	cmd := c.MrctlCommand(ctx, "read", topic, "--partition", fmt.Sprint(partition), "--from", "start", "--to", toOffset,
		"--print", "json")
	var errOut strings.Builder
	cmd.Stderr = &errOut

	out, err := cmd.StdoutPipe()
	must(t, err)
	must(t, cmd.Start())
	var p outputDigest

	hash := sha256.New()
	buf := make([]byte, 1<<20)
	for err == nil {
		var n int
		n, err = out.Read(buf)
		p.byteCount += n
		p.lineCount += bytes.Count(buf[:n], []byte("\n"))
		hash.Write(buf[:n])
	}

	if end := cmd.Wait(); !errors.Is(err, io.EOF) || end != nil {
		t.Fatalf("mrctl read %s: stdout ended with %v, Wait() = %v, want io.EOF and nil\n%s",
			topic, err, end, errOut.String())
	}

	hash.Sum(p.sum[:0])
	return p
}

// appendVariedRecords appends n batches of three records, with and without keys, values and
// headers, and with unusual timestamps.
func appendVariedRecords(ctx context.Context, t *testing.T, cl *client.Client, topic string, partitions, n int) {
	t.Helper()
	p, err := cl.NewProducer(ctx, topic, client.ProducerConfig{BatchBytes: 2000})
	must(t, err)
	for i := range n {
		batch, err := recordbatch.Encode(nil, recordbatch.None, []client.Record{
			{
				Key:             fmt.Appendf(nil, "key %d", i),
				Value:           fmt.Appendf(nil, "value %d", i),
				TimestampMillis: int64(1_600_000_000_000 + i),
			},
			{Key: []byte{}, Value: nil, TimestampMillis: 0},
			{
				Value:           []byte{0xff, 0, '\n'},
				TimestampMillis: -1,
				Headers:         []client.Header{{Key: "trace", Value: []byte{1, 2}}, {Key: "trace"}},
			},
		})
		must(t, err)
		_, err = p.AppendBatch(ctx, i%partitions, batch)
		must(t, err)
	}
	must(t, p.Close(ctx))
}

// appendBulkRecords appends records of 1000 bytes to a topic with two partitions.
func appendBulkRecords(ctx context.Context, t *testing.T, c *localcluster.Cluster, topic string, records int) {
	t.Helper()
	bench := c.Command(ctx, "mrbench", "append", "--addr", c.ClientAddrsFlagValue(), "--topic", topic,
		"--partitions", "2", "--records", fmt.Sprint(records), "--size", "1000")
	if out, err := bench.CombinedOutput(); err != nil {
		t.Fatalf("mrbench append failed: %v\n%s", err, out)
	}
}

// killLeaders repeatedly kills and restarts the leader of partition 0 until stop is closed. It
// returns the number of kills that completed before stop was closed.
func killLeaders(
	ctx context.Context, t *testing.T, c *localcluster.Cluster, topic string, stop <-chan struct{},
) (kills int) {
	t.Helper()
	for {
		leader := awaitPartitionZeroLeader(ctx, t, c, topic)
		_, err := c.Kill(leader)
		must(t, err)
		select {
		case <-stop:
		default:
			kills++
		}

		must(t, c.Start(leader))
		must(t, c.WaitHealthy(ctx))
		select {
		case <-stop:
			return kills
		default:
		}
	}
}

// runWhileKillingLeaders runs mrctl while leaders of topic are being killed, and returns the number
// of kills.
func runWhileKillingLeaders(
	ctx context.Context, t *testing.T, c *localcluster.Cluster, topic string, args ...string,
) int {
	t.Helper()
	done := make(chan struct{})
	var errOut string
	var err error
	go func() {
		defer close(done)
		_, errOut, err = runMrctlAllowingFailure(ctx, c, args...)
	}()

	kills := killLeaders(ctx, t, c, topic, done)
	if err != nil {
		t.Fatalf("mrctl %v failed while leaders were being killed: %v\n%s", args, err, errOut)
	}

	t.Logf("mrctl %s: %d leaders were killed; %s",
		args[0], kills, errOut[strings.LastIndex(strings.TrimSpace(errOut), "\n")+1:])
	return kills
}

func TestBackupRestoreSurvivesLeaderKills(t *testing.T) {
	testkit.SkipUnlessLong(t, "a scenario on real processes")
	t.Parallel()
	const partitions = 3
	from, ctx := startCluster(t)
	to, _ := startCluster(t)
	cl := openClusterClient(t, from)
	mustCreateTopic(t, ctx, cl, "kinds", partitions)
	mustCreateTopic(t, ctx, cl, "load", 1)
	mustCreateTopic(t, ctx, cl, "bulk", 2)
	appendVariedRecords(ctx, t, cl, "kinds", partitions, 600)
	appendBulkRecords(ctx, t, from, "bulk", 100_000)

	l := startBackgroundProducer(ctx, t, cl, "load")
	l.waitForMoreAcks(t, 500)

	dir := filepath.Join(t.TempDir(), "backup")
	if runWhileKillingLeaders(ctx, t, from, "load", "backup", dir) == 0 {
		t.Error("the backup finished before any leader was killed, want at least one kill")
	}

	l.waitForMoreAcks(t, 500)
	runWhileKillingLeaders(ctx, t, from, "load", "backup", dir, "--incremental")
	mrctlStdout(ctx, t, from, "backup", "verify", dir)
	l.stopAndCountAcked(t)

	runWhileKillingLeaders(ctx, t, to, "kinds2", "restore", dir, "--topic", "kinds", "--as", "kinds2")
	if runWhileKillingLeaders(ctx, t, to, "kinds2", "restore", dir) == 0 {
		t.Error("the restore finished before any leader was killed, want at least one kill")
	}

	for topic, n := range map[string]int{"kinds": partitions, "bulk": 2, "load": 1} {
		for p := range n {
			got := digestRecords(ctx, t, to, topic, p, "end")
			// Compare only as many records as were restored, because the source topic kept growing
			// after the backup.
			end := fmt.Sprint(got.lineCount)
			if want := digestRecords(ctx, t, from, topic, p, end); got != want || got.lineCount == 0 {
				t.Errorf("read of restored %s/%d printed %d bytes, want the source's nonempty output (%d bytes)",
					topic, p, got.byteCount, want.byteCount)
			}
			if topic == "kinds" && got != digestRecords(ctx, t, from, topic, p, "end") {
				t.Errorf("restored %s/%d differs from the whole source partition, want identical records", topic, p)
			}
		}
	}

	if out := mrctlStdout(ctx, t, to, "restore", dir, "-o", "json"); strings.Count(out, `"records":0,`) != 3 {
		t.Errorf("second restore printed %s, want 0 records restored in each of 3 topics", out)
	}
}

func TestRestoreResumesAfterKill(t *testing.T) {
	testkit.SkipUnlessLong(t, "a scenario on real processes")
	t.Parallel()
	c, ctx := startCluster(t)
	cl := openClusterClient(t, c)
	mustCreateTopic(t, ctx, cl, "t", 2)
	appendVariedRecords(ctx, t, cl, "t", 2, 1000)
	appendBulkRecords(ctx, t, c, "t", 80_000)

	dir := filepath.Join(t.TempDir(), "backup")
	mrctlStdout(ctx, t, c, "backup", dir)
	args := []string{"restore", dir, "--topic", "t", "--as", "again"}
	for _, signal := range []os.Signal{syscall.SIGKILL, syscall.SIGINT} {
		cmd := c.MrctlCommand(ctx, args...)
		must(t, cmd.Start())
		before := countRecords(ctx, cl, "again")
		testkit.Eventually(t, "more of the restored topic is there", func() bool {
			return countRecords(ctx, cl, "again") > before
		})
		must(t, cmd.Process.Signal(signal))

		err := cmd.Wait()
		t.Logf("%v after %d of 83000 records: %v", signal, countRecords(ctx, cl, "again"), err)
		if err == nil {
			t.Errorf("restore succeeded despite signal %q, want it interrupted", signal)
		}
	}

	mrctlStdout(ctx, t, c, args...)
	for p := range 2 {
		want := digestRecords(ctx, t, c, "t", p, "end")
		got := digestRecords(ctx, t, c, "again", p, "end")
		if got != want || got.lineCount == 0 {
			t.Errorf("read of partition %d after the resumed restore printed %d bytes, want the source's nonempty "+
				"output (%d bytes)", p, got.byteCount, want.byteCount)
		}
	}
}

// countRecords returns the number of records in a topic, or 0 if the topic cannot be described.
func countRecords(ctx context.Context, cl *client.Client, topic string) (n int64) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()

	desc, err := cl.Describe(ctx, topic, true)
	if err != nil {
		return 0
	}

	for _, p := range desc.GetPartitions() {
		n += max(0, p.GetHighWatermark())
	}
	return n
}

func TestBackupToFullDiskLeavesNoPartialData(t *testing.T) {
	testkit.SkipUnlessLong(t, "a scenario on real processes")
	t.Parallel()
	disk := mountSmallDisk(t, 20)
	c, ctx := startCluster(t)
	cl := openClusterClient(t, c)
	mustCreateTopic(t, ctx, cl, "small", 1)
	appendVariedRecords(ctx, t, cl, "small", 1, 100)

	dir := filepath.Join(disk, "backup")
	mrctlStdout(ctx, t, c, "backup", dir)
	mustCreateTopic(t, ctx, cl, "large", 1)
	fillDisk(ctx, t, cl, "large", 30)

	for _, args := range [][]string{{"backup", dir + "2"}, {"backup", dir, "--incremental"}} {
		_, errOut, err := runMrctlAllowingFailure(ctx, c, args...)
		if err == nil || !strings.Contains(errOut, "no space left on device") ||
			!strings.Contains(errOut, args[1]+" is unchanged") {
			t.Errorf(
				"mrctl %v on a full disk = %v, want a failure with 'no space left on device' and "+
					"'is unchanged': %s", args, err, errOut)
		}
	}

	if _, err := os.Stat(dir + "2"); err == nil {
		t.Error("the failed backup left its directory, want it removed")
	}

	out := mrctlStdout(ctx, t, c, "backup", "verify", dir)
	if !strings.Contains(out, "small") || strings.Contains(out, "large") {
		t.Errorf("backup verify after a failed incremental backup printed:\n%s\nwant topic small but not large", out)
	}
}

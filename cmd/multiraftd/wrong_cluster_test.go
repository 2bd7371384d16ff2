package main

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
)

// mrctlProcess is a running mrctl whose stdout is read line by line.
type mrctlProcess struct {
	cmd    *exec.Cmd
	lines  *bufio.Scanner
	stderr bytes.Buffer
}

func startMrctl(
	ctx context.Context, t *testing.T, c *localcluster.Cluster, stdin io.Reader, args ...string,
) *mrctlProcess {
	t.Helper()
	r := &mrctlProcess{cmd: c.MrctlCommand(ctx, args...)}
	r.cmd.Stdin = stdin
	r.cmd.Stderr = &r.stderr

	out, err := r.cmd.StdoutPipe()
	must(t, err)
	r.lines = bufio.NewScanner(out)
	must(t, r.cmd.Start())
	return r
}

func (r *mrctlProcess) readLine(t *testing.T) string {
	t.Helper()
	if !r.lines.Scan() {
		t.Fatalf("%v exited (%v), want another line of output\n%s", r.cmd.Args, r.cmd.Wait(), r.stderr.String())
	}
	return r.lines.Text()
}

// wantFailure checks that the process exits with code 1 and prints nothing more on stdout. Its
// stderr must contain each of wantTexts.
func (r *mrctlProcess) wantFailure(t *testing.T, wantTexts ...string) {
	t.Helper()
	for r.lines.Scan() {
		t.Errorf("%v printed %q, want no more output", r.cmd.Args, r.lines.Text())
	}

	var exit *exec.ExitError
	if err := r.cmd.Wait(); !errors.As(err, &exit) || exit.ExitCode() != 1 {
		t.Errorf("%v exited with %v, want exit code 1\n%s", r.cmd.Args, err, r.stderr.String())
	}

	for _, w := range wantTexts {
		if !strings.Contains(r.stderr.String(), w) {
			t.Errorf("stderr of %v does not contain %q:\n%s", r.cmd.Args, w, r.stderr.String())
		}
	}
}

// restartAsDifferentCluster replaces the running cluster with a different cluster on the same
// addresses, and returns the ID of that cluster. It kills all nodes and renames each data directory
// DIR to DIR+saveSuffix. It then renames DIR+restoreSuffix to DIR and restarts the nodes.
func restartAsDifferentCluster(
	ctx context.Context, t *testing.T, c *localcluster.Cluster, saveSuffix, restoreSuffix string,
) string {
	t.Helper()
	for id := 1; id <= 3; id++ {
		must(t, killNode(c, id))
	}

	for id := 1; id <= 3; id++ {
		must(t, os.Rename(c.DataDir(id), c.DataDir(id)+saveSuffix))
		// If there is no saved directory to restore, the nodes start empty and bootstrap a new
		// cluster.
		if err := os.Rename(c.DataDir(id)+restoreSuffix, c.DataDir(id)); err != nil && !errors.Is(err, os.ErrNotExist) {
			t.Fatalf("Rename(saved data directory of node %d) = %v, want nil or ErrNotExist", id, err)
		}
	}

	must(t, c.StartAll())
	must(t, c.WaitHealthy(ctx))
	st, err := openClusterClient(t, c).ClusterStatus(ctx)
	must(t, err)
	return st.GetClusterId()
}

func TestClientsFailWhenClusterIsReplaced(t *testing.T) {
	testkit.SkipUnlessLong(t, "a scenario on real processes")
	t.Parallel()
	c, ctx := startCluster(t)
	standIn := openClusterClient(t, c)
	mustCreateTopic(t, ctx, standIn, "users", 1)

	l := startBackgroundProducer(ctx, t, standIn, "users")
	l.waitForMoreAcks(t, 100)
	users := l.stopAndCountAcked(t)

	first := restartAsDifferentCluster(ctx, t, c, ".standin", ".first")
	mustCreateTopic(t, ctx, openClusterClient(t, c), "orders", 1)
	stdin, orders, err := os.Pipe()
	must(t, err)
	defer stdin.Close()
	defer orders.Close()

	producer := startMrctl(ctx, t, c, stdin, "append", "orders", "--receipt", "--timeout", "2m")
	follower := startMrctl(ctx, t, c, nil, "read", "orders", "--follow", "--timeout", "2m")
	for i := range 10 {
		order := fmt.Sprint("order ", i)
		_, err := fmt.Fprintln(orders, order)
		must(t, err)
		if receipt := producer.readLine(t); !strings.HasPrefix(receipt, fmt.Sprintf("0\t%d\t1\t", i)) {
			t.Fatalf("append of %q printed receipt %q, want 1 record at offset %d of partition 0", order, receipt, i)
		}
		if got := follower.readLine(t); got != order {
			t.Fatalf("read --follow printed %q, want %q", got, order)
		}
	}

	second := restartAsDifferentCluster(ctx, t, c, ".first", ".standin")
	_, err = fmt.Fprintln(orders, "order 10")
	must(t, err)
	producer.wantFailure(t, "WRONG_CLUSTER", first, second, "appended 10 records")
	follower.wantFailure(t, "WRONG_CLUSTER", first, second)
	wantRecordsInPartitionZero(ctx, t, openClusterClient(t, c), "users", users)
}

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

	"github.com/multiraftd/multiraftd/test/localcluster"
	"github.com/multiraftd/multiraftd/test/testkit"
)

// running is an mrctl whose stdout is read line by line.
type running struct {
	cmd    *exec.Cmd
	lines  *bufio.Scanner
	stderr bytes.Buffer
}

func runCtl(ctx context.Context, t *testing.T, c *localcluster.Cluster, stdin io.Reader, args ...string) *running {
	t.Helper()
	r := &running{cmd: c.Ctl(ctx, args...)}
	r.cmd.Stdin, r.cmd.Stderr = stdin, &r.stderr
	out, err := r.cmd.StdoutPipe()
	must(t, err)
	r.lines = bufio.NewScanner(out)
	must(t, r.cmd.Start())
	return r
}

func (r *running) line(t *testing.T) string {
	t.Helper()
	if !r.lines.Scan() {
		t.Fatalf("%v has ended: %v\n%s", r.cmd.Args, r.cmd.Wait(), r.stderr.String())
	}
	return r.lines.Text()
}

// wantStop waits for the end, with nothing more on stdout, and for an error with all these words.
func (r *running) wantStop(t *testing.T, words ...string) {
	t.Helper()
	for r.lines.Scan() {
		t.Errorf("%v goes on: %s", r.cmd.Args, r.lines.Text())
	}
	var exit *exec.ExitError
	if err := r.cmd.Wait(); !errors.As(err, &exit) || exit.ExitCode() != 1 {
		t.Errorf("%v: %v, want exit 1\n%s", r.cmd.Args, err, r.stderr.String())
	}
	for _, w := range words {
		if !strings.Contains(r.stderr.String(), w) {
			t.Errorf("%v does not say %q:\n%s", r.cmd.Args, w, r.stderr.String())
		}
	}
}

// replace kills all nodes and starts, on their addresses, those whose data are in the folders that end in next. What was
// there is kept under previous. It returns the id of the cluster that runs then.
func replace(ctx context.Context, t *testing.T, c *localcluster.Cluster, previous, next string) string {
	t.Helper()
	for id := 1; id <= 3; id++ {
		must(t, killed(c, id))
	}
	for id := 1; id <= 3; id++ {
		must(t, os.Rename(c.DataDir(id), c.DataDir(id)+previous))
		if err := os.Rename(c.DataDir(id)+next, c.DataDir(id)); err != nil && !errors.Is(err, os.ErrNotExist) { // not there = to be founded
			t.Fatal(err)
		}
	}
	must(t, c.StartAll())
	must(t, c.Healthy(ctx))
	st, err := connect(t, c).ClusterStatus(ctx)
	must(t, err)
	return st.GetClusterId()
}

func TestWhatRunsEndsWhenAnotherClusterHasItsAddresses(t *testing.T) {
	testkit.Long(t, "a scenario on real processes")
	t.Parallel()
	c, ctx := startCluster(t)
	standIn := connect(t, c)
	mustCreate(t, ctx, standIn, "users", 1)
	l := startLoad(ctx, t, standIn, "users")
	l.waitFor(t, 100)
	users := l.end(t)

	first := replace(ctx, t, c, ".standin", ".first")
	mustCreate(t, ctx, connect(t, c), "orders", 1)
	stdin, orders, err := os.Pipe()
	must(t, err)
	defer stdin.Close()
	defer orders.Close()
	producer := runCtl(ctx, t, c, stdin, "append", "orders", "--receipt", "--timeout", "2m")
	follower := runCtl(ctx, t, c, nil, "read", "orders", "--follow", "--timeout", "2m")
	for i := range 10 {
		order := fmt.Sprint("order ", i)
		_, err := fmt.Fprintln(orders, order)
		must(t, err)
		if receipt := producer.line(t); !strings.HasPrefix(receipt, fmt.Sprintf("0\t%d\t1\t", i)) {
			t.Fatalf("%s is acknowledged with %q", order, receipt)
		}
		if got := follower.line(t); got != order {
			t.Fatalf("%q follows, want %q", got, order)
		}
	}

	second := replace(ctx, t, c, ".first", ".standin")
	_, err = fmt.Fprintln(orders, "order 10")
	must(t, err)
	producer.wantStop(t, "WRONG_CLUSTER", first, second, "appended 10 records")
	follower.wantStop(t, "WRONG_CLUSTER", first, second)
	wantRecords(ctx, t, connect(t, c), "users", users)
}

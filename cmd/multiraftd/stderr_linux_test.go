package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
)

// newFullPipe returns a pipe whose buffer is full, as happens when it is not read.
func newFullPipe(t *testing.T) (r, w *os.File) {
	t.Helper()
	r, w, err := os.Pipe()
	must(t, err)

	// Ignore close errors, because the test may have closed either end of the pipe already.
	t.Cleanup(func() { _ = errors.Join(r.Close(), w.Close()) })
	raw, err := w.SyscallConn()
	must(t, err)
	must(t, raw.Control(func(fd uintptr) { _, err = unix.FcntlInt(fd, unix.F_SETPIPE_SZ, stderrPipeBytes) }))
	must(t, err)
	must(t, w.SetWriteDeadline(time.Now().Add(100*time.Millisecond)))
	if _, err := w.Write(make([]byte, 2*stderrPipeBytes)); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatalf("Write() of twice the pipe's capacity = %v, want ErrDeadlineExceeded", err)
	}
	return r, w
}

// startSingleNode starts a single-node cluster with the given stderr. The test must have called
// requireBinaries.
func startSingleNode(
	ctx context.Context, t *testing.T, stderr *os.File,
) (cmd *exec.Cmd, cl *client.Client, httpAddr string) {
	t.Helper()
	port, err := localcluster.FreePorts(3)
	must(t, err)
	at := func(i int) string { return fmt.Sprintf("127.0.0.1:%d", port+i) }
	cmd = exec.CommandContext(ctx, binDir+"/multiraftd", "start", "--data-dir", t.TempDir(), "--client-addr", at(0),
		"--peer-addr", at(1), "--http-addr", at(2),
		"--node-id", "1", "--bootstrap", "1="+at(1), "--log-level", "debug")
	cmd.Stderr = stderr
	must(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Process.Kill() }) // the process may have exited already
	cl, err = client.Open(client.Config{Addrs: []string{at(0)}})
	must(t, err)
	t.Cleanup(func() { must(t, cl.Close()) })
	return cmd, cl, at(2)
}

var droppedLinesMetricPattern = regexp.MustCompile(`(?m)^multiraft_stderr_lines_lost_total [1-9]`)

// A node must bootstrap, create topics and stop cleanly even if its stderr is full or closed.
func TestUnreadStderrDoesNotBlockNode(t *testing.T) {
	testkit.SkipUnlessLong(t, "a scenario on real processes")
	t.Parallel()
	requireBinaries(t)
	for name, gone := range map[string]bool{"nobody reads": false, "who read has gone": true} {
		t.Run(name, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), e2eTimeout)
			defer cancel()

			r, w := newFullPipe(t)
			cmd, cl, http := startSingleNode(ctx, t, w)
			testkit.Eventually(t, "a topic", func() bool {
				_, ready, err := cl.CreateTopic(ctx, "before", 1, 1)
				return err == nil && ready
			})
			if gone {
				must(t, r.Close())
			}

			testkit.Eventually(t, "another topic", func() bool {
				_, ready, err := cl.CreateTopic(ctx, "after", 1, 1)
				return err == nil && ready
			})

			if gone {
				testkit.Eventually(t, "lost lines are counted", func() bool {
					return droppedLinesMetricPattern.MatchString(scrapeMetrics(ctx, t, http))
				})
			}

			must(t, cmd.Process.Signal(syscall.SIGTERM))
			if err := cmd.Wait(); err != nil {
				t.Errorf("Wait() after SIGTERM = %v, want exit code 0", err)
			}
		})
	}
}

// TestCrashExitsDespiteFullStderr checks that a crashing node exits even if its stderr pipe is
// full. The test crashes the node with SIGABRT, as the systemd watchdog does, and with SIGSEGV. In
// both cases the process must die of SIGABRT. It must not use Go's default exit code 2, which in
// multiraftd means a configuration error.
func TestCrashExitsDespiteFullStderr(t *testing.T) {
	testkit.SkipUnlessLong(t, "a scenario on real processes")
	t.Parallel()
	requireBinaries(t)
	for _, signal := range []syscall.Signal{syscall.SIGABRT, syscall.SIGSEGV} {
		t.Run(signal.String(), func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), e2eTimeout)
			defer cancel()

			_, w := newFullPipe(t)
			cmd, cl, _ := startSingleNode(ctx, t, w)
			testkit.Eventually(t, "a topic", func() bool {
				_, ready, err := cl.CreateTopic(ctx, "t", 1, 1)
				return err == nil && ready
			})
			must(t, cmd.Process.Signal(signal))
			var exit *exec.ExitError

			err := cmd.Wait()
			if !errors.As(err, &exit) || exit.Sys().(syscall.WaitStatus).Signal() != syscall.SIGABRT {
				t.Errorf("Wait() after signal %q = %v, want termination by SIGABRT", signal, err)
			}
			if ctx.Err() != nil {
				t.Errorf("the node ran until the test timeout after signal %q, want it to exit by itself", signal)
			}
		})
	}
}

func TestStderrIsFlushedOnShutdown(t *testing.T) {
	t.Parallel()
	requireBinaries(t)
	ctx, cancel := context.WithTimeout(t.Context(), e2eTimeout)
	defer cancel()

	log, err := os.Create(t.TempDir() + "/log")
	must(t, err)
	defer log.Close()

	cmd, cl, _ := startSingleNode(ctx, t, log)
	testkit.Eventually(t, "a topic", func() bool {
		_, ready, err := cl.CreateTopic(ctx, "t", 1, 1)
		return err == nil && ready
	})
	must(t, cmd.Process.Signal(syscall.SIGTERM))
	must(t, cmd.Wait())

	text, err := os.ReadFile(log.Name())
	must(t, err)
	for _, want := range []string{"msg=starting", "stopping; press Ctrl-C", "msg=stopping"} {
		if !strings.Contains(string(text), want) {
			t.Errorf("the log lacks %q:\n%s", want, text)
		}
	}
}

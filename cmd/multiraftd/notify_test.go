package main

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/test/testkit"
)

// listenForNotifications creates a socket like systemd's NOTIFY_SOCKET. The channel receives each
// datagram.
func listenForNotifications(t *testing.T) (socket string, notifications <-chan string) {
	t.Helper()
	socket = filepath.Join(t.TempDir(), "notify")
	conn, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: socket, Net: "unixgram"})
	must(t, err)

	all := make(chan string, 1000)
	ended := make(chan struct{})
	t.Cleanup(func() {
		must(t, conn.Close())
		<-ended
	})
	go func() {
		defer close(ended)
		buf := make([]byte, 4096)
		for {
			n, err := conn.Read(buf)
			if err != nil {
				return
			}
			all <- string(buf[:n])
		}
	}()
	return socket, all
}

// awaitNotification returns all notifications up to and including the first that has the prefix.
func awaitNotification(ctx context.Context, t *testing.T, notifications <-chan string, prefix string) (all []string) {
	t.Helper()
	for {
		select {
		case s := <-notifications:
			all = append(all, s)
			if strings.HasPrefix(s, prefix) {
				return all
			}
		case <-ctx.Done():
			t.Fatalf("received systemd notifications %q before the timeout, want one that starts with %q", all, prefix)
		}
	}
}

func TestSystemdNotificationSequence(t *testing.T) {
	testkit.SkipUnlessLong(t, "a scenario on real processes")
	c, ctx := startCluster(t)
	for id := 1; id <= 3; id++ {
		_, err := c.Stop(id)
		must(t, err)
	}

	socket, notifications := listenForNotifications(t)
	t.Setenv("NOTIFY_SOCKET", socket)
	t.Setenv("WATCHDOG_USEC", "600000")
	must(t, c.Start(1))
	awaitNotification(ctx, t, notifications, "STATUS=starting")

	for _, s := range awaitNotification(ctx, t, notifications, "STATUS=not ready yet: ") {
		if strings.HasPrefix(s, "READY=1") {
			t.Fatal("the node sent READY=1 without a leader, want it to wait for one")
		}
	}

	must(t, os.Unsetenv("NOTIFY_SOCKET")) // only node 1 may send notifications, not node 2
	must(t, c.Start(2))
	awaitNotification(ctx, t, notifications, "READY=1")
	awaitNotification(ctx, t, notifications, "WATCHDOG=1")
	awaitNotification(ctx, t, notifications, "WATCHDOG=1")

	code, err := c.Stop(1)
	must(t, err)
	if code != exitOK {
		t.Errorf("Stop(node 1) = exit code %d, want exitOK:\n%s", code, c.LogTail(1))
	}
	awaitNotification(ctx, t, notifications, "STOPPING=1")
}

func TestWatchdogPingsOnlyOnProgress(t *testing.T) {
	var pings int
	s := &systemdNotifier{slog.New(slog.DiscardHandler), func(string) (bool, error) {
		pings++
		return true, nil
	}}
	tick := make(chan time.Time)
	failed := make(chan struct{})
	ticks := make(chan uint64, 1)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		s.pingWatchdog(t.Context(), tick, failed, func() uint64 { return <-ticks })
	}()
	for _, n := range []uint64{0, 1, 2, 2, 2, 3} {
		tick <- time.Time{}
		ticks <- n
	}

	close(failed)
	<-ended
	if pings != 3 {
		t.Errorf("pingWatchdog() sent %d pings, want 3, one per tick with progress", pings)
	}
}

func TestSystemdStatusIsOneLine(t *testing.T) {
	var got string
	s := &systemdNotifier{slog.New(slog.DiscardHandler), func(state string) (bool, error) {
		got = state
		return true, nil
	}}
	s.notifyNotReadyReason(errors.Join(context.DeadlineExceeded, errors.New("READY=1")))
	if want := "STATUS=not ready yet: context deadline exceeded READY=1"; got != want {
		t.Errorf("notifyNotReadyReason() sent %q, want %q", got, want)
	}
}

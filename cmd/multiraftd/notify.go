package main

import (
	"context"
	"log/slog"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"

	"github.com/multiraftd/multiraftd/node"
)

// systemdNotifier reports the daemon's state to systemd (Type=notify). It does nothing if
// NOTIFY_SOCKET is not set.
type systemdNotifier struct {
	log  *slog.Logger
	send func(state string) (sent bool, err error)
}

func newSystemdNotifier(log *slog.Logger) *systemdNotifier {
	return &systemdNotifier{log, func(state string) (bool, error) { return daemon.SdNotify(false, state) }}
}

func (s *systemdNotifier) notify(state string) {
	if _, err := s.send(state); err != nil {
		s.log.Warn("cannot notify systemd", "state", state, "err", err)
	}
}

func (s *systemdNotifier) notifyStarting() {
	s.notify("STATUS=starting: a new node waits until it can reach the nodes listed in --bootstrap or --join")
}

func (s *systemdNotifier) notifyReady() { s.notify(daemon.SdNotifyReady + "\nSTATUS=ready") }

func (s *systemdNotifier) notifyNotReadyReason(reason error) {
	s.notify("STATUS=not ready yet: " + errorAsOneLine(reason))
}

func (s *systemdNotifier) notifyJoinFailure(reason error) {
	s.notify("STATUS=cannot join yet: " + errorAsOneLine(reason))
}

func (s *systemdNotifier) notifyStopping() { s.notify(daemon.SdNotifyStopping) }

// errorAsOneLine formats err without newlines, because a newline separates the fields of a systemd
// notification.
func errorAsOneLine(err error) string {
	b := []byte(err.Error())
	for i, c := range b {
		if c == '\n' {
			b[i] = ' '
		}
	}
	return string(b)
}

// pingsPerWatchdogTimeout is how many keep-alives are sent within one watchdog timeout.
const pingsPerWatchdogTimeout = 3

// runWatchdog sends keep-alives to the systemd watchdog, if enabled, until ctx is done or the node
// stops.
func (s *systemdNotifier) runWatchdog(ctx context.Context, n *node.Node) {
	timeout, err := daemon.SdWatchdogEnabled(false)
	if err != nil {
		s.log.Warn("cannot read the systemd watchdog settings, so the node will send no watchdog notifications",
			"err", err)
	}
	if err != nil || timeout == 0 {
		return
	}

	t := time.NewTicker(timeout / pingsPerWatchdogTimeout)
	defer t.Stop()
	s.pingWatchdog(ctx, t.C, n.Done(), n.Ticks)
}

// pingWatchdog sends keep-alives to the systemd watchdog as long as the node's Raft tick counter
// keeps advancing.
//
// A stalled disk deliberately does not stop the keep-alives. A node with a stalled disk transfers
// its leaderships away by itself, and having systemd kill it would not help.
func (s *systemdNotifier) pingWatchdog(
	ctx context.Context, pingTimer <-chan time.Time, nodeDone <-chan struct{}, raftTickCount func() uint64,
) {
	for last := uint64(0); ; {
		select {
		case <-ctx.Done():
			return
		case <-nodeDone:
			return
		case <-pingTimer:
		}

		if now := raftTickCount(); now != last {
			last = now
			s.notify(daemon.SdNotifyWatchdog)
		}
	}
}

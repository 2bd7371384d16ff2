package systemd

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

// readUnitFileSetting returns the last value of key in the unit file.
func readUnitFileSetting(t *testing.T, key string) (value string) {
	t.Helper()
	text, err := os.ReadFile(unitFileName)
	must(t, err)
	for line := range strings.Lines(string(text)) {
		if v, ok := strings.CutPrefix(strings.TrimSpace(line), key+"="); ok {
			value = v
		}
	}
	return value
}

// cleanExitSignals are the signals that count as a clean exit for Restart=on-failure; see
// systemd.service(5).
var cleanExitSignals = []syscall.Signal{syscall.SIGHUP, syscall.SIGINT, syscall.SIGTERM, syscall.SIGPIPE}

// wouldRestart reports whether systemd would restart the unit after this exit.
func wouldRestart(t *testing.T, exit syscall.WaitStatus) bool {
	t.Helper()
	if got := readUnitFileSetting(t, "Restart"); got != "on-failure" {
		t.Fatalf("unit has Restart=%s, want on-failure (the only policy that this test models)", got)
	}
	if exit.Signaled() {
		return !slices.Contains(cleanExitSignals, exit.Signal())
	}

	prevented := strings.Fields(readUnitFileSetting(t, "RestartPreventExitStatus"))
	return exit.ExitStatus() != 0 && !slices.Contains(prevented, fmt.Sprint(exit.ExitStatus()))
}

func TestUnitRestartsOnlyAfterCrash(t *testing.T) {
	requireTools(t)
	m := newLoopbackCluster(t)
	for _, test := range []struct {
		name        string
		args        []string
		signal      syscall.Signal // 0 if the daemon exits by itself
		wantRestart bool
	}{
		{"the watchdog ends it", nil, syscall.SIGABRT, true},
		{"Go finds a fault", nil, syscall.SIGSEGV, true},
		{"it is killed for want of memory", nil, syscall.SIGKILL, true},
		{"it is stopped", nil, syscall.SIGTERM, false},
		{"its configuration is wrong", []string{"--log-level", "loud"}, 0, false},
		{"its data directory is something else", []string{"--data-dir", "."}, 0, false},
	} {
		t.Run(test.name, func(t *testing.T) {
			end := runAndSignalDaemon(t, m, test.signal, test.args...)
			if got := wouldRestart(t, end); got != test.wantRestart {
				t.Errorf("wouldRestart(exit status %d, signal %d) = %v, want %v",
					end.ExitStatus(), end.Signal(), got, test.wantRestart)
			}
		})
	}

	if got := readUnitFileSetting(t, "LimitCORE"); got != "0" {
		t.Errorf("unit has LimitCORE=%s, want 0, so that SIGABRT writes no core dump", got)
	}
}

// runAndSignalDaemon starts the daemon from the sample configuration, sends it the signal once it
// is ready, and returns its exit status.
func runAndSignalDaemon(t *testing.T, m *loopbackCluster, signal syscall.Signal, args ...string) syscall.WaitStatus {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	dir := t.TempDir()
	log := filepath.Join(dir, "log")
	stderr, err := os.Create(log)
	must(t, err)
	defer stderr.Close()

	cmd := exec.CommandContext(ctx, filepath.Join(m.binDir, "multiraftd"),
		append([]string{"start", "--config", m.writeConfig(t, 1),
			"--data-dir", filepath.Join(dir, "data"), "--bootstrap", "1=" + m.addr(1, "7081")}, args...)...)
	cmd.Stderr = stderr
	must(t, cmd.Start())
	if signal != 0 {
		waitReady(ctx, t, "http://"+m.addr(1, "7091")+"/readyz", log)
		must(t, cmd.Process.Signal(signal))
	}

	_ = cmd.Wait() // the caller checks the exit status
	if ctx.Err() != nil {
		t.Fatal("multiraftd did not exit within 1 minute")
	}
	return cmd.ProcessState.Sys().(syscall.WaitStatus)
}

//go:build unix

package queue

import (
	"errors"
	"os"
	"os/exec"
	"syscall"
	"time"
)

// groupPollInterval is how often mrctl checks whether a signaled process group has exited.
const groupPollInterval = 10 * time.Millisecond

// runInProcessGroup runs cmd in its own process group, which Ctrl-C in the terminal does not reach.
// If cmd fails or its context ends, the group gets SIGTERM, and SIGKILL after killDelay.
func runInProcessGroup(cmd *exec.Cmd) error {
	var killAt time.Time
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error {
		killAt = time.Now().Add(killDelay)
		return signalGroup(cmd, syscall.SIGTERM)
	}

	err := runAttached(cmd)
	if cmd.Process == nil {
		return err
	}
	if os.Getpid() == 1 {
		go reapGroup(cmd.Process.Pid)
	}

	var signalErr error
	if killAt.IsZero() && !cmd.ProcessState.Success() {
		signalErr = cmd.Cancel()
	}
	if killAt.IsZero() {
		return err
	}

	for time.Now().Before(killAt) && syscall.Kill(-cmd.Process.Pid, 0) == nil {
		time.Sleep(groupPollInterval)
	}
	return errors.Join(err, signalErr, signalGroup(cmd, syscall.SIGKILL))
}

// reapGroup waits for the orphans of a process group, which become the children of process 1.
func reapGroup(id int) {
	for {
		if _, err := syscall.Wait4(-id, nil, 0, nil); err != nil && !errors.Is(err, syscall.EINTR) {
			return // no child is left
		}
	}
}

func signalGroup(cmd *exec.Cmd, signal syscall.Signal) error {
	err := syscall.Kill(-cmd.Process.Pid, signal)
	if errors.Is(err, syscall.ESRCH) {
		return nil // all processes have exited
	}
	return os.NewSyscallError("kill", err)
}

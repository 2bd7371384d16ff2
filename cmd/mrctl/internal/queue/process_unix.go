//go:build unix

package queue

import (
	"errors"
	"os"
	"os/exec"
	"syscall"
)

// runInProcessGroup runs cmd in its own process group, which Ctrl-C in the terminal does not reach.
// If cmd's context ends, the group gets SIGTERM, and then SIGKILL once cmd has exited or was
// killed.
func runInProcessGroup(cmd *exec.Cmd) error {
	wasCanceled := false
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error {
		wasCanceled = true
		return signalGroup(cmd, syscall.SIGTERM)
	}

	err := cmd.Run()
	if wasCanceled {
		return errors.Join(err, signalGroup(cmd, syscall.SIGKILL))
	}
	return err
}

func signalGroup(cmd *exec.Cmd, signal syscall.Signal) error {
	err := syscall.Kill(-cmd.Process.Pid, signal)
	if errors.Is(err, syscall.ESRCH) {
		return nil // all processes have exited
	}
	return os.NewSyscallError("kill", err)
}

package queue

import (
	"os/exec"
	"strconv"
	"syscall"
)

// runInProcessGroup runs cmd in its own process group, which Ctrl-C in the console does not reach.
// If cmd's context ends, cmd and its descendants are killed.
func runInProcessGroup(cmd *exec.Cmd) error {
	cmd.SysProcAttr = &syscall.SysProcAttr{CreationFlags: syscall.CREATE_NEW_PROCESS_GROUP}
	cmd.Cancel = func() error {
		return exec.Command("taskkill", "/T", "/F", "/PID", strconv.Itoa(cmd.Process.Pid)).Run()
	}
	return cmd.Run()
}

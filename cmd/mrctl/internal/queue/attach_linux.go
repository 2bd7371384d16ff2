package queue

import (
	"os/exec"
	"runtime"
	"syscall"
)

// runAttached runs cmd, which the kernel kills if mrctl dies.
func runAttached(cmd *exec.Cmd) error {
	// The signal also comes when the thread that started the process ends.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()

	cmd.SysProcAttr.Pdeathsig = syscall.SIGKILL
	return cmd.Run()
}

package backup

import (
	"os/exec"
	"syscall"
)

// dieWithParent makes the kernel send SIGTERM to the child process if mrctl is killed.
func dieWithParent(cmd *exec.Cmd) { cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGTERM} }

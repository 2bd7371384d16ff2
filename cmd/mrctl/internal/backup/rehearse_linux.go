package backup

import (
	"os/exec"
	"syscall"
)

// dieWithParent has the cluster of a rehearsal stop when this process is killed.
func dieWithParent(cmd *exec.Cmd) { cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGTERM} }

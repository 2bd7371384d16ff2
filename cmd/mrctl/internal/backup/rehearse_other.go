//go:build !linux

package backup

import "os/exec"

// dieWithParent does nothing: this system can't tell a process that the one that started it is gone.
func dieWithParent(*exec.Cmd) {}

//go:build !linux

package backup

import "os/exec"

// dieWithParent does nothing, because this platform cannot signal a child when its parent dies.
func dieWithParent(*exec.Cmd) {}

//go:build unix && !linux

package queue

import "os/exec"

// runAttached runs cmd, which outlives a killed mrctl on this system.
func runAttached(cmd *exec.Cmd) error { return cmd.Run() }

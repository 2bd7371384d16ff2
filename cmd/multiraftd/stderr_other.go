//go:build !linux

package main

import "os"

// nonblockingStderr returns os.Stderr unchanged. Only on Linux is a stderr pipe made non-blocking.
func nonblockingStderr() *os.File { return os.Stderr }

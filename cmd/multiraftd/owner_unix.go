//go:build unix

package main

import (
	"os"
	"syscall"
)

// copyFileOwner gives the file dst the same owner and group as the file src. Commands that run as
// root call it, so that the node's user can read the files that they create.
func copyFileOwner(src, dst string) error {
	info, err := os.Stat(src)
	if err != nil {
		return err
	}
	owner := info.Sys().(*syscall.Stat_t) // Sys always returns *syscall.Stat_t on Unix
	return os.Chown(dst, int(owner.Uid), int(owner.Gid))
}

//go:build unix

package main

import (
	"os"
	"syscall"
)

// copyOwner copies the owner and group of the file src to the named file. Commands that run as root
// use it so that the node's user can read the files that they write.
func copyOwner(src, name string) error {
	info, err := os.Stat(src)
	if err != nil {
		return err
	}
	owner := info.Sys().(*syscall.Stat_t) // always this type on Unix
	return os.Chown(name, int(owner.Uid), int(owner.Gid))
}

//go:build unix

package main

import (
	"os"
	"syscall"
)

// copyOwner gives the file name the same owner and group as the file src. Commands run as root use
// it so that the node's user can read what they write.
func copyOwner(src, name string) error {
	info, err := os.Stat(src)
	if err != nil {
		return err
	}
	owner := info.Sys().(*syscall.Stat_t) // always this type on Unix
	return os.Chown(name, int(owner.Uid), int(owner.Gid))
}

//go:build !linux

package node

// memoryAndOpenFileLimits returns zeros, because the memory size and open file limit are read only on Linux.
func memoryAndOpenFileLimits() (memoryBytes, openFilesMax uint64) { return 0, 0 }

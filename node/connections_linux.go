package node

import "syscall"

// memoryAndOpenFileLimits returns the machine's memory in bytes and the open file limit. Zero means
// unknown.
func memoryAndOpenFileLimits() (memoryBytes, openFilesMax uint64) {
	var info syscall.Sysinfo_t
	if syscall.Sysinfo(&info) == nil {
		memoryBytes = uint64(info.Totalram) * uint64(info.Unit)
	}

	var limit syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit) == nil {
		openFilesMax = limit.Cur
	}
	return memoryBytes, openFilesMax
}

package speed

import (
	"errors"
	"os"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

const feedStepBytes = 32 << 20

// feedPagesDuring touches the given amount of memory, and then frees it evenly over the duration d
// while f runs.
//
// A virtual machine with free page reporting returns idle pages to its host within seconds. Writing a
// file into such pages takes three times the CPU time, which a profile would charge to the log writer.
// The kernel reuses recently freed pages first, so the page cache grows into those freed here.
func feedPagesDuring(bytes int, d time.Duration, f func() error) (err error) {
	memory, err := unix.Mmap(-1, 0, bytes, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	if err != nil {
		return os.NewSyscallError("mmap", err)
	}
	defer func() { err = errors.Join(err, os.NewSyscallError("munmap", unix.Munmap(memory))) }()

	// EINVAL means that the kernel has no huge pages, which only make the next step faster.
	if err := unix.Madvise(memory, unix.MADV_HUGEPAGE); err != nil && !errors.Is(err, unix.EINVAL) {
		return os.NewSyscallError("madvise", err)
	}
	if err := unix.Madvise(memory, unix.MADV_POPULATE_WRITE); err != nil {
		return os.NewSyscallError("madvise", err)
	}

	var feeder sync.WaitGroup
	var feedErr error
	feeder.Go(func() {
		steps := slices.Collect(slices.Chunk(memory, feedStepBytes))
		for _, step := range steps {
			feedErr = errors.Join(feedErr, os.NewSyscallError("madvise", unix.Madvise(step, unix.MADV_DONTNEED)))
			time.Sleep(d / time.Duration(len(steps)))
		}
	})

	err = f()
	feeder.Wait()
	return errors.Join(err, feedErr)
}

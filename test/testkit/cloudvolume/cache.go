package cloudvolume

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

const (
	trimInterval = 200 * time.Millisecond
	// extentBytes is the unit of eviction. The kernel evicts only whole folios, of up to this size.
	extentBytes = 2 << 20
)

// cacheLimiter evicts the file extents under a directory that were loaded or written longest ago. It
// cannot see cache hits, so it also evicts hot pages, which the kernel would keep. Unlike a memory
// cgroup, it does not count or limit the heap of the process under test.
type cacheLimiter struct {
	dir      string
	bytesMax int64
	round    int
	cached   map[extent]residency
}

type extent struct {
	path   string
	offset int64
}

type residency struct {
	bytes       int64
	grewInRound int
}

func startCacheLimiter(dir string, bytesMax int64) (stop func() error) {
	stopped, done := make(chan struct{}), make(chan struct{})
	var err error
	go func() {
		defer close(done)

		l := cacheLimiter{dir: dir, bytesMax: bytesMax}
		for err == nil {
			select {
			case <-stopped:
				return
			case <-time.After(trimInterval):
				err = l.trim()
			}
		}
	}()

	return func() error {
		close(stopped)
		<-done
		return err
	}
}

func (l *cacheLimiter) trim() error {
	if err := l.scan(); err != nil {
		return fmt.Errorf("measuring the page cache of %s (needs Linux 6.5): %w", l.dir, err)
	}

	newestFirst := slices.SortedFunc(maps.Keys(l.cached), func(a, b extent) int {
		return cmp.Or(cmp.Compare(l.cached[b].grewInRound, l.cached[a].grewInRound), cmp.Compare(b.offset, a.offset))
	})

	var total int64
	for _, e := range newestFirst {
		total += l.cached[e].bytes
		if total <= l.bytesMax {
			continue
		}

		delete(l.cached, e)
		err := withFile(e.path, func(fd int) error {
			return unix.Fadvise(fd, e.offset, extentBytes, unix.FADV_DONTNEED)
		})
		if err != nil {
			return fmt.Errorf("evicting %s from the page cache: %w", e.path, err)
		}
	}
	return nil
}

func (l *cacheLimiter) scan() error {
	previous := l.cached
	l.cached = map[extent]residency{}
	l.round++

	return filepath.WalkDir(l.dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return ignoreDeleted(err)
		}
		return withFile(path, func(fd int) error { return l.scanFile(path, fd, previous) })
	})
}

func (l *cacheLimiter) scanFile(path string, fd int, previous map[extent]residency) error {
	var stat unix.Stat_t
	unseenBytes, err := countCachedBytes(fd, 0, 0)
	if err := errors.Join(err, unix.Fstat(fd, &stat)); err != nil {
		return err
	}

	for e := (extent{path: path}); unseenBytes > 0 && e.offset < stat.Size; e.offset += extentBytes {
		bytes, err := countCachedBytes(fd, e.offset, extentBytes)
		if err != nil {
			return err
		}

		unseenBytes -= bytes
		if bytes > previous[e].bytes {
			l.cached[e] = residency{bytes, l.round}
		} else if bytes > 0 {
			l.cached[e] = residency{bytes, previous[e].grewInRound}
		}
	}
	return nil
}

// countCachedBytes covers the rest of the file if length is 0.
func countCachedBytes(fd int, offset, length int64) (int64, error) {
	var stat unix.Cachestat_t
	err := unix.Cachestat(uint(fd), &unix.CachestatRange{Off: uint64(offset), Len: uint64(length)}, &stat, 0)
	return int64(stat.Cache) * int64(os.Getpagesize()), err
}

func withFile(path string, use func(fd int) error) error {
	fd, err := unix.Open(path, unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return ignoreDeleted(err)
	}
	return errors.Join(use(fd), unix.Close(fd))
}

// ignoreDeleted is needed because the process under test deletes files at any time.
func ignoreDeleted(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// EvictCache writes all files to the volume, and removes them from the page cache.
func (v *Volume) EvictCache() error {
	return filepath.WalkDir(v.dir, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && entry.Type().IsRegular() {
			err = withFile(path, func(fd int) error {
				return errors.Join(unix.Fsync(fd), unix.Fadvise(fd, 0, 0, unix.FADV_DONTNEED))
			})
		}
		return ignoreDeleted(err)
	})
}

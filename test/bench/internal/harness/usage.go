package harness

import (
	"errors"
	"io/fs"
	"math"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/prometheus/procfs"
)

// ResourceUsage is the resource use of a set of processes.
type ResourceUsage struct {
	// MemoryBytes is the average resident memory per process, in bytes. It excludes file-backed
	// pages, which the kernel can reclaim.
	MemoryBytes float64
	// PeakResidentBytes is the highest resident memory that any of the processes has had.
	PeakResidentBytes float64
	// CPUTime is the total CPU time of the processes.
	CPUTime time.Duration
}

// ReadResourceUsage reads the resource use of processes from /proc.
func ReadResourceUsage(pids []int) (u ResourceUsage, err error) {
	for _, pid := range pids {
		process, err := procfs.NewProc(pid)
		if err != nil {
			return u, err
		}

		status, statusErr := process.NewStatus()
		stat, statErr := process.Stat()
		if err := errors.Join(statusErr, statErr); err != nil {
			return u, err
		}
		u.add(status, stat, len(pids))
	}
	return u, nil
}

func (u *ResourceUsage) add(status procfs.ProcStatus, stat procfs.ProcStat, processCount int) {
	u.MemoryBytes += float64(status.RssAnon+status.RssShmem) / float64(processCount)
	u.PeakResidentBytes = max(u.PeakResidentBytes, float64(status.VmHWM))
	u.CPUTime += time.Duration(math.Round(stat.CPUTime() * float64(time.Second)))
}

// MeasureCPU returns the CPU time that the processes use while f runs.
func MeasureCPU(pids []int, f func() error) (time.Duration, error) {
	before, err := ReadResourceUsage(pids)
	if err != nil {
		return 0, err
	}
	if err := f(); err != nil {
		return 0, err
	}

	after, err := ReadResourceUsage(pids)
	return after.CPUTime - before.CPUTime, err
}

// DiskUse returns the disk space used by the largest of the directories, and by all of them
// together. It leaves out multiraftd's placeholder file "reserve", which holds no data, and the
// segments that Kafka is about to delete.
func DiskUse(dirs []string) (largest, total float64, err error) {
	for _, dir := range dirs {
		var bytes float64
		err := filepath.Walk(dir, func(_ string, info fs.FileInfo, err error) error {
			if errors.Is(err, fs.ErrNotExist) {
				return nil // The server has deleted the file during the walk.
			}
			if err == nil && info.Name() != "reserve" && !strings.HasSuffix(info.Name(), ".deleted") {
				bytes += float64(info.Sys().(*syscall.Stat_t).Blocks) * 512
			}
			return err
		})
		if err != nil {
			return 0, 0, err
		}

		largest = max(largest, bytes)
		total += bytes
	}
	return largest, total, nil
}

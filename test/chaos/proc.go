package main

import (
	"time"

	"github.com/prometheus/procfs"
)

// cpuTime returns the total user and system CPU time of a process.
func cpuTime(pid int) (time.Duration, error) {
	stat, err := procStat(pid)
	return time.Duration(stat.CPUTime() * float64(time.Second)), err
}

// residentBytes returns the resident set size of a process.
func residentBytes(pid int) (int64, error) {
	stat, err := procStat(pid)
	return int64(stat.ResidentMemory()), err
}

func procStat(pid int) (procfs.ProcStat, error) {
	p, err := procfs.NewProc(pid)
	if err != nil {
		return procfs.ProcStat{}, err
	}
	return p.Stat()
}

package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"time"
)

// cpuTicksPerSecond is the unit of CPU time in /proc (USER_HZ), which is fixed on Linux.
const cpuTicksPerSecond = 100

// nodeProcess is the multiraftd process whose resource use is measured.
type nodeProcess struct {
	pid      int
	httpAddr string
}

// resourceUsage is the resource use of a node.
type resourceUsage struct {
	memoryBytes int     // resident bytes, excluding file-backed pages
	cpuCores    float64 // average number of cores in use
}

// measureResourceUsage forces a garbage collection on the node, and then measures its resource use
// for the given duration.
func (n *nodeProcess) measureResourceUsage(ctx context.Context, duration time.Duration) (u resourceUsage, err error) {
	if err := n.forceGC(ctx); err != nil {
		return u, err
	}

	before, err := n.cpuTicks()
	if err != nil {
		return u, err
	}

	began := time.Now()
	select {
	case <-time.After(duration):
	case <-ctx.Done():
		return u, ctx.Err()
	}

	after, err := n.cpuTicks()
	if err != nil {
		return u, err
	}

	u.cpuCores = float64(after-before) / cpuTicksPerSecond / time.Since(began).Seconds()
	u.memoryBytes, err = n.residentBytes()
	return u, err
}

// forceGC triggers a garbage collection on the node through its heap profile endpoint.
func (n *nodeProcess) forceGC(ctx context.Context) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+n.httpAddr+"/debug/pprof/heap?gc=1", nil)
	if err != nil {
		return err
	}

	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}

	_, err = io.Copy(io.Discard, resp.Body)
	return errors.Join(err, resp.Body.Close())
}

// cpuTicks returns the total user and system CPU time of the process, in ticks.
func (n *nodeProcess) cpuTicks() (int, error) {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", n.pid))
	if err != nil {
		return 0, err
	}

	// Skip the process name, which may contain spaces.
	_, fields, _ := strings.Cut(string(stat), ") ")
	var user, system int
	_, err = fmt.Sscanf(fields, "%s "+strings.Repeat("%d ", 10)+"%d %d", procStatScanArgs(&user, &system)...)
	return user + system, err
}

// procStatScanArgs returns the Sscanf arguments for fields 3 to 15 of /proc/PID/stat. Only utime
// (14) and stime (15) are kept.
func procStatScanArgs(user, system *int) []any {
	into := []any{new(string)}
	for range 10 {
		into = append(into, new(int))
	}
	return append(into, user, system)
}

func (n *nodeProcess) residentBytes() (int, error) {
	f, err := os.Open(fmt.Sprintf("/proc/%d/status", n.pid))
	if err != nil {
		return 0, err
	}
	defer f.Close() //nolint:errcheck // it was only read

	lines := bufio.NewScanner(f)
	for lines.Scan() {
		var kib int
		if _, err := fmt.Sscanf(lines.Text(), "RssAnon: %d kB", &kib); err == nil {
			return kib << 10, nil
		}
	}

	return 0, errors.Join(lines.Err(), errors.New("the system does not report the private memory of the process"))
}

package uptime

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/multiraftd/multiraftd/test/bench/internal/harness"
	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
)

// cgroups runs each node in a memory cgroup below that of this process. It implements localcluster.Hosts.
type cgroups struct{ dirs []string }

// findOwnCgroup returns the directory of this process's memory cgroup, and the name of a limit's file.
func findOwnCgroup() (dir, limitFile string, err error) {
	text, err := os.ReadFile("/proc/self/cgroup")
	for line := range strings.Lines(string(text)) {
		line = strings.TrimSpace(line)
		if _, path, ok := strings.Cut(line, ":memory:"); ok {
			return filepath.Join("/sys/fs/cgroup/memory", path), "memory.limit_in_bytes", err
		}
		if path, ok := strings.CutPrefix(line, "0::"); ok {
			dir, limitFile = filepath.Join("/sys/fs/cgroup", path), "memory.max"
		}
	}
	return dir, limitFile, err
}

func (c *cgroups) create(memoryBytes int) (err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("cannot create a memory cgroup; -cgroups=false only measures the memory: %w", err)
		}
	}()

	parent, limitFile, err := findOwnCgroup()
	if err != nil {
		return err
	}

	for range harness.ServerCount {
		dir, err := os.MkdirTemp(parent, "multiraftd-bench-")
		if err != nil {
			return err
		}

		c.dirs = append(c.dirs, dir)
		if err := os.WriteFile(filepath.Join(dir, limitFile), fmt.Append(nil, memoryBytes), 0); err != nil {
			return err
		}
	}
	return nil
}

func (c *cgroups) remove() (err error) {
	for _, dir := range c.dirs {
		err = errors.Join(err, os.Remove(dir))
	}
	return err
}

func (*cgroups) IP(int) string { return "127.0.0.1" }

func (c *cgroups) Command(ctx context.Context, host int, name string, args ...string) *exec.Cmd {
	if host == 0 {
		return exec.CommandContext(ctx, name, args...)
	}

	shell := []string{"-ec", `echo $$ >"$0/cgroup.procs"; exec "$@"`, c.dirs[host-1], name}
	return exec.CommandContext(ctx, "sh", append(shell, args...)...)
}

// withCgroups is like withCluster. If isEnforced is true, the kernel kills a node that exceeds its memory.
func withCgroups(
	ctx context.Context, config localcluster.Config, memoryBytes int, isEnforced bool,
	f func(context.Context, *cluster) error,
) (err error) {
	if isEnforced {
		hosts := new(cgroups)
		defer func() { err = errors.Join(err, hosts.remove()) }()
		if err := hosts.create(memoryBytes); err != nil {
			return err
		}
		config.Hosts = hosts
	}
	return withCluster(ctx, config, memoryBytes, f)
}

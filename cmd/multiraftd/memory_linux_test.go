package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// cgroupFixtures holds the /proc and /sys files that a process sees in each kind of container or
// systemd unit.
var cgroupFixtures = map[string]map[string]string{
	"Docker, cgroup v2": {
		"proc/self/cgroup": "0::/\n",
		"proc/self/mountinfo": "611 601 0:27 / /sys/fs/cgroup ro,nosuid,nodev,noexec,relatime - cgroup2 " +
			"cgroup rw,nsdelegate\n",
		"sys/fs/cgroup/memory.max": "536870912\n",
	},
	"Docker, cgroup v1": {
		"proc/self/cgroup": "5:memory:/docker/4f2a\n3:cpu,cpuacct:/docker/4f2a\n",
		"proc/self/mountinfo": "612 611 0:31 /docker/4f2a /sys/fs/cgroup/memory " +
			"ro,nosuid,nodev,noexec,relatime master:14 - cgroup cgroup rw,memory\n",
		"sys/fs/cgroup/memory/memory.limit_in_bytes": "536870912\n",
		"sys/fs/cgroup/memory/memory.stat":           "cache 0\nhierarchical_memory_limit 536870912\n",
	},
	"Kubernetes, the pod's limit": {
		"proc/self/cgroup":    "0::/kubepods.slice/pod7.slice/cri-containerd-9c.scope\n",
		"proc/self/mountinfo": "611 601 0:27 / /sys/fs/cgroup ro,nosuid,nodev,noexec,relatime - cgroup2 cgroup rw\n",
		"sys/fs/cgroup/kubepods.slice/pod7.slice/memory.max":                         "536870912\n",
		"sys/fs/cgroup/kubepods.slice/pod7.slice/cri-containerd-9c.scope/memory.max": "max\n",
	},
	"systemd, MemoryMax=": {
		"proc/self/cgroup": "0::/system.slice/multiraftd.service\n",
		"proc/self/mountinfo": "35 24 0:30 / /sys/fs/cgroup rw,nosuid,nodev,noexec,relatime shared:9 - cgroup2 " +
			"cgroup2 rw,nsdelegate,memory_recursiveprot\n",
		"sys/fs/cgroup/system.slice/multiraftd.service/memory.max": "536870912\n",
	},
}

// TestMemoryLimitIsReadFromCgroup runs multiraftd in a chroot that contains fake cgroup files.
// multiraftd logs its memory limit and then exits, because "/" is not a valid data directory.
func TestMemoryLimitIsReadFromCgroup(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("only root may change the root directory")
	}

	requireBinaries(t)
	daemon, err := os.ReadFile(filepath.Join(binDir, "multiraftd"))
	must(t, err)
	for name, files := range cgroupFixtures {
		t.Run(name, func(t *testing.T) {
			root := t.TempDir()
			must(t, os.WriteFile(filepath.Join(root, "multiraftd"), daemon, 0o755))
			for file, text := range files {
				must(t, os.MkdirAll(filepath.Join(root, filepath.Dir(file)), 0o755))
				must(t, os.WriteFile(filepath.Join(root, file), []byte(text), 0o644))
			}

			cmd := exec.CommandContext(t.Context(), "/multiraftd", "start", "--data-dir", "/",
				"--client-addr", "127.0.0.1:0", "--peer-addr", "127.0.0.1:0", "--join", "127.0.0.1:1")
			cmd.Dir = "/"
			cmd.Env = []string{}
			cmd.SysProcAttr = &syscall.SysProcAttr{Chroot: root}

			out, err := cmd.CombinedOutput()
			var exit *exec.ExitError
			if !errors.As(err, &exit) || exit.ExitCode() != exitDataDirError {
				t.Errorf("multiraftd start --data-dir / = %v, want exit code %d", err, exitDataDirError)
			}

			want := fmt.Sprintf(`msg="memory limit applied" bytes=%d `, 512<<20)
			if !strings.Contains(string(out), want) {
				t.Errorf("multiraftd start output lacks %q:\n%s", want, out)
			}
		})
	}
}

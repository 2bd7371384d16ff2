package packages

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
)

// chrootMachine is a minimal Debian system in a chroot directory.
type chrootMachine struct {
	t           *testing.T
	root        string
	nodeProcess *exec.Cmd
}

// newChrootMachine unpacks Debian into root, omitting files that the tests do not need.
func newChrootMachine(t *testing.T, root string) *chrootMachine {
	t.Helper()
	must(t, os.MkdirAll(root, 0o755))
	mustRunCommand(t, "tar", "-C", root, "--exclude=./usr/share/locale", "--exclude=./usr/share/zoneinfo",
		"--exclude=./var/cache/apt/*", "-xf", os.Getenv("TEST_DIST_DEBIAN"))
	must(t, syscall.Mount("proc", filepath.Join(root, "proc"), "proc", 0, ""))
	t.Cleanup(func() { must(t, syscall.Unmount(filepath.Join(root, "proc"), 0)) })
	return &chrootMachine{t: t, root: root}
}

func (m *chrootMachine) hostPath(name string) string { return filepath.Join(m.root, name) }

// runShell runs a shell command as root inside the chroot.
func (m *chrootMachine) runShell(line string) string {
	m.t.Helper()
	return mustRunCommand(m.t, "chroot", m.root, "sh", "-ec", line)
}

// install copies a .deb into the machine and installs it.
func (m *chrootMachine) install(deb string) {
	m.t.Helper()
	inside := m.hostPath("package.deb")
	must(m.t, os.RemoveAll(inside))
	mustRunCommand(m.t, "cp", deb, inside)
	m.runShell("dpkg -i /package.deb")
}

const systemdUnitFile = "usr/lib/systemd/system/multiraftd.service"

var execStartPattern = regexp.MustCompile(`(?m)^ExecStart=(.+)$`)

// startNode starts the node and waits until it is ready.
func (m *chrootMachine) startNode() {
	m.t.Helper()
	m.startNodeAsync()()
}

// startNodeAsync starts the node with the command line and user of the systemd unit. The returned
// function waits until the node logs that it is ready.
func (m *chrootMachine) startNodeAsync() (wait func()) {
	m.t.Helper()
	unit, err := os.ReadFile(m.hostPath(systemdUnitFile))
	must(m.t, err)
	line := strings.Fields(string(execStartPattern.FindSubmatch(unit)[1]))
	m.nodeProcess = exec.CommandContext(m.t.Context(), "chroot",
		append([]string{"--userspec=multiraftd:multiraftd", m.root}, line...)...)

	stderr, err := m.nodeProcess.StderrPipe()
	must(m.t, err)
	must(m.t, m.nodeProcess.Start())
	logged := make(chan string, 1)
	go readLogUntilReady(stderr, logged)
	return func() {
		m.t.Helper()
		if all := <-logged; !strings.Contains(all, readyLogLine) {
			m.t.Fatalf("the node exited before it was ready:\n%s", all)
		}
	}
}

const readyLogLine = "msg=ready"

// readLogUntilReady reads a node's log until the node is ready or has exited, and sends that text
// on the channel logged. It discards all later output.
func readLogUntilReady(stderr io.Reader, logged chan<- string) {
	var all strings.Builder
	lines := bufio.NewScanner(stderr)
	for lines.Scan() {
		all.WriteString(lines.Text() + "\n")
		if strings.Contains(lines.Text(), readyLogLine) {
			break
		}
	}

	logged <- all.String()
	for lines.Scan() { // keep draining so that the pipe never fills up
	}
}

// verifySystemdUnit validates the systemd unit file with the host's systemd-analyze, because the
// chroot has no systemd.
func (m *chrootMachine) verifySystemdUnit() {
	m.t.Helper()
	unit, err := os.ReadFile(m.hostPath(systemdUnitFile))
	must(m.t, err)
	shown := filepath.Join(m.t.TempDir(), "multiraftd.service")
	must(m.t, os.WriteFile(shown, []byte(strings.ReplaceAll(string(unit), "=/usr/bin/", "="+m.hostPath("usr/bin")+"/")),
		0o644))

	logged := mustRunCommand(m.t, "systemd-analyze", "verify", shown)
	if strings.Contains(logged, "multiraftd.service") {
		m.t.Errorf("systemd-analyze verify reported problems in the unit:\n%s", logged)
	}
}

func (m *chrootMachine) stopNode() {
	m.t.Helper()
	must(m.t, m.nodeProcess.Process.Signal(syscall.SIGTERM))
	if err := m.nodeProcess.Wait(); err != nil {
		m.t.Errorf("the node exited with %v after SIGTERM, want a clean exit", err)
	}
}

// assignUniquePorts gives the node its own ports, because all chroot machines share the host's
// network.
func (m *chrootMachine) assignUniquePorts(i int) {
	m.t.Helper()
	m.runShell(fmt.Sprintf(`sed -i 's/127.0.0.1:70\([789]\)1/127.0.0.1:70\1%d/' /etc/multiraftd/multiraftd.yaml`, i))
}

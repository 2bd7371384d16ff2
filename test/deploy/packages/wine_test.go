package packages

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/test/testkit"
)

// wineMachine is a Wine prefix, which is a Windows installation of the test's own, with the
// programs of the Windows archive.
//
// Wine enforces the sharing rules of open files and returns the error codes of Windows. Wine 8 does
// not implement the call behind os.RemoveAll and os.Root.Remove, so the test cannot cover a
// temporary data directory, the pruning of a backup, or a test restore.
type wineMachine struct {
	t                  *testing.T
	prefix, programDir string
}

func newWineMachine(t *testing.T) *wineMachine {
	m := &wineMachine{t: t, programDir: unpackArchive(t, "windows_amd64"), prefix: t.TempDir()}
	t.Setenv("WINEPREFIX", m.prefix)
	t.Setenv("WINEDEBUG", "-all")

	// Wine's background processes would keep the output pipe of the first command open, so start
	// them without one. The server ends them when it receives SIGINT.
	server := exec.Command("wineserver", "--foreground", "--persistent")
	must(t, server.Start())
	t.Cleanup(func() {
		must(t, server.Process.Signal(os.Interrupt))
		must(t, server.Wait())
	})
	testkit.Eventually(t, "the Wine server is running", func() error {
		return exec.Command("wineserver", "--kill=0").Run() // signal 0 only checks for the process
	})
	must(t, exec.CommandContext(t.Context(), "wineboot", "--init").Run())

	// The Go runtime needs ProcessPrng, which Wine 8 lacks. Link a library that forwards it to
	// RtlGenRandom.
	if library := m.hostPath("windows/system32/bcryptprimitives.dll"); !fileExists(library) {
		exports := filepath.Join(t.TempDir(), "bcryptprimitives.def")
		must(t, os.WriteFile(exports, []byte("EXPORTS\nProcessPrng = advapi32.SystemFunction036\n"), 0o644))
		mustRunCommand(t, "ld", "-m", "i386pep", "--shared", "--entry", "0", "-o", library, exports)
	}
	return m
}

// hostPath returns the location of a file on drive C.
func (m *wineMachine) hostPath(name string) string { return filepath.Join(m.prefix, "drive_c", name) }

// command takes a command line whose arguments contain no spaces.
func (m *wineMachine) command(line string) *exec.Cmd {
	args := strings.Fields(line)
	args[0] = filepath.Join(m.programDir, args[0]+".exe")
	return exec.CommandContext(testkit.Context(m.t), "wine", args...)
}

// run runs a command that must succeed, and returns its standard output.
func (m *wineMachine) run(line, input string) string {
	m.t.Helper()
	var stderr strings.Builder
	cmd := m.command(line)
	cmd.Stdin, cmd.Stderr = strings.NewReader(input), &stderr

	out, err := cmd.Output()
	if err != nil {
		m.t.Fatalf("%s failed: %v\n%s", line, err, &stderr)
	}
	return string(out)
}

func (m *wineMachine) wantOutput(line, want string) {
	m.t.Helper()
	if got := m.run(line, ""); got != want {
		m.t.Fatalf("%s printed %q, want %q", line, got, want)
	}
}

func (m *wineMachine) wantFailure(line, message string) {
	m.t.Helper()
	if out, err := m.command(line).CombinedOutput(); err == nil || !strings.Contains(string(out), message) {
		m.t.Fatalf("%s = %v, want a failure with %q:\n%s", line, err, message, out)
	}
}

// startDev starts three nodes on the default ports, and waits until they are ready. The returned
// function sends a signal, and returns the result of the process. Wine turns SIGINT into Ctrl-C.
func (m *wineMachine) startDev() (stop func(os.Signal) error) {
	m.t.Helper()
	log, err := os.CreateTemp(m.prefix, "dev-*.log")
	must(m.t, err)
	defer log.Close()

	cmd := exec.CommandContext(m.t.Context(), "wine", filepath.Join(m.programDir, "multiraftd.exe"),
		"dev", "--data-dir", `C:\data`)
	cmd.Stdout, cmd.Stderr = log, log
	must(m.t, cmd.Start())

	testkit.Eventually(m.t, "multiraftd dev is ready", func() error {
		text, err := os.ReadFile(log.Name())
		if err == nil && !strings.Contains(string(text), "ready in") {
			return fmt.Errorf("its output is:\n%s", text)
		}
		return err
	})

	return func(signal os.Signal) error {
		must(m.t, cmd.Process.Signal(signal))
		return cmd.Wait()
	}
}

func TestWindowsArchiveRunsUnderWine(t *testing.T) {
	m := newWineMachine(t)
	stop := m.startDev()
	m.run("mrctl topic create orders --partitions 1", "")
	m.run("mrctl produce orders", "1\n2\n")
	m.wantOutput("mrctl consume orders --group billing", "1\n2\n")
	checkFreeSpaceIsMeasured(t)

	m.wantFailure(`multiraftd dev --data-dir C:\data --base-port 7170`, "in use by another process")
	m.wantFailure(`multiraftd dev --data-dir C:\other --nodes 1`, "is another cluster running?")
	m.wantFailure(`multiraftd dev --data-dir Q:\data --base-port 7170`, `Q:\`)

	// The records and the committed offset survive a clean stop, and then a kill.
	must(t, stop(os.Interrupt))
	stop = m.startDev()
	m.run("mrctl produce orders", "3\n")
	m.wantOutput("mrctl consume orders --group billing", "3\n")
	if err := stop(os.Kill); err == nil {
		t.Fatal("multiraftd dev exited with code 0, want it killed")
	}
	stop = m.startDev()
	m.run("mrctl produce orders", "4\n")
	m.wantOutput("mrctl consume orders --group billing", "4\n")

	m.run(`mrctl backup C:\backup`, "")
	m.run("mrctl produce orders", "5\n")
	m.run(`mrctl backup C:\backup --incremental`, "")
	m.run(`mrctl backup verify C:\backup`, "")
	m.run(`mrctl restore C:\backup --topic orders --as restored`, "")
	m.wantOutput("mrctl consume restored", "1\n2\n3\n4\n5\n")

	checkDeletionRemovesSegment(m)
	m.wantOutput("mrctl consume orders", "1\n2\n3\n4\n5\n")
	must(t, stop(os.Interrupt))
}

func checkFreeSpaceIsMeasured(t *testing.T) {
	resp, err := http.Get("http://127.0.0.1:7091/metrics")
	must(t, err)
	defer resp.Body.Close()

	metrics, err := io.ReadAll(resp.Body)
	must(t, err)
	if !regexp.MustCompile(`(?m)^multiraft_disk_free_bytes\S* [1-9]`).Match(metrics) {
		t.Error("/metrics has no multiraft_disk_free_bytes above 0")
	}
}

// checkDeletionRemovesSegment fills a segment file with one topic and deletes the topic. Windows
// refuses to remove the file if the node still has it open.
func checkDeletionRemovesSegment(m *wineMachine) {
	m.run("mrctl topic create large --partitions 1", "")
	m.run("mrctl produce large", strings.Repeat(strings.Repeat("x", 100_000)+"\n", 1500))

	// The node removes the small segments of its earlier runs meanwhile, so only the size identifies one.
	var filled string
	testkit.Eventually(m.t, "node 1 has filled a segment", func() error {
		segments, err := filepath.Glob(m.hostPath("data/node1/journal/*.seg"))
		must(m.t, err)
		for _, filled = range segments {
			if info, err := os.Stat(filled); err == nil && info.Size() >= 60<<20 {
				return nil
			}
		}
		return fmt.Errorf("its segments are %q", segments)
	})

	m.run("mrctl topic delete large --now", "")
	testkit.Eventually(m.t, "node 1 has removed "+filled, func() bool { return !fileExists(filled) })
}

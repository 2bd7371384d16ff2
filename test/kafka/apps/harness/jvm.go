package harness

import (
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
)

// waitTimeout is long enough for a JVM to start on a busy machine.
const waitTimeout = testkit.WaitTimeout(2 * time.Minute)

// JVMOptions keeps a JVM small and quick to start, and adds the time to its log lines.
var JVMOptions = []string{"-Xms64m", "-Xmx384m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-XX:-UsePerfData",
	"-Dorg.slf4j.simpleLogger.showDateTime=true"}

// JVM is the process of a Java program. The program must keep running until the test kills it or
// the test ends.
type JVM struct {
	process *localcluster.Process
	logFile string
	killed  bool
}

// StartJVM runs the main class of a program whose classes and JAR files are in the directory lib.
// The program's output is appended to logFile.
func StartJVM(t *testing.T, logFile, lib, class string, args ...string) *JVM {
	t.Helper()
	// Use a temporary directory that the test removes, because a killed JVM does not delete its
	// temporary files, such as the native library of RocksDB.
	options := []string{"-Djava.io.tmpdir=" + t.TempDir(), "-cp", lib + ":" + filepath.Join(lib, "*"), class}
	process, err := localcluster.StartProcess(exec.Command("java", slices.Concat(JVMOptions, options, args)...),
		logFile)
	testkit.Must(t, err)
	return AdoptJVM(t, process, logFile)
}

// AdoptJVM wraps an already running Java process in a JVM. When the test ends, the process is
// killed. If the test has failed, the end of the process's log is printed.
func AdoptJVM(t *testing.T, process *localcluster.Process, logFile string) *JVM {
	j := &JVM{process: process, logFile: logFile}
	t.Cleanup(func() {
		if j.killed {
			return
		}
		j.Kill(t)
		if t.Failed() {
			t.Logf("the end of %s (ARGS=-artifacts keeps all logs):\n%s",
				filepath.Base(logFile), localcluster.ReadLogTail(logFile))
		}
	})
	return j
}

// Kill sends SIGKILL and waits for the exit. It fails the test if the program has already exited.
func (j *JVM) Kill(t *testing.T) {
	t.Helper()
	j.killed = true
	if !j.process.Running() {
		t.Errorf("JVM with log %s exited before the test killed it", filepath.Base(j.logFile))
	} else if _, err := j.process.Kill(); err != nil {
		t.Error(err)
	}
}

// WaitUntil waits until check returns nil. It ends the test early if the program exits.
func (j *JVM) WaitUntil(t *testing.T, what string, check func() error) {
	t.Helper()
	testkit.Eventually(t, what, func() error {
		if !j.process.Running() {
			t.Fatalf("JVM with log %s exited while the test waited until %s", filepath.Base(j.logFile), what)
		}
		return check()
	}, waitTimeout)
}

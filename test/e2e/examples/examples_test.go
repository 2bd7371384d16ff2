package examples

import (
	"bufio"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/multiraftd/multiraftd/test/testkit"
)

const (
	modulePath = "github.com/multiraftd/multiraftd"
	rootDir    = "../../.."
)

// readFile returns the text of a file, whose path is relative to the root of the repository.
func readFile(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(rootDir, path))
	testkit.Must(t, err)
	return string(text)
}

// workspace is a directory outside the repository, in which a test runs programs.
type workspace struct {
	t           *testing.T
	dir, binDir string
	env         []string // additional environment variables
}

// newWorkspace returns an empty workspace, and makes the test parallel. Unless "make test-examples"
// has built the programs, it skips the test.
func newWorkspace(t *testing.T) workspace {
	binDir := os.Getenv("EXAMPLES_TEST_BIN")
	if binDir == "" {
		t.Skip("make test-examples runs this")
	}

	t.Parallel()
	return workspace{t: t, dir: t.TempDir(), binDir: binDir}
}

func (w workspace) command(program string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(w.t.Context(), program, args...)
	cmd.Dir = w.dir
	path := []string{w.binDir, filepath.Join(w.binDir, "examples/bin"), os.Getenv("PATH")}
	cmd.Env = append(slices.Concat(os.Environ(), w.env), "PATH="+strings.Join(path, string(os.PathListSeparator)))
	cmd.Stderr = w.t.Output()
	return cmd
}

func (w workspace) run(stdin, program string, args ...string) string {
	w.t.Helper()
	cmd := w.command(program, args...)
	cmd.Stdin = strings.NewReader(stdin)
	out, err := cmd.Output()
	if err != nil {
		w.t.Fatalf("running %s %q: %v\n%s", program, args, err, out)
	}
	return string(out)
}

// start starts a program, and returns its output and a function that kills it.
func (w workspace) start(program string, args ...string) (lines *bufio.Reader, kill func()) {
	w.t.Helper()
	cmd := w.command(program, args...)
	stdout, err := cmd.StdoutPipe()
	testkit.Must(w.t, err)
	testkit.Must(w.t, cmd.Start())

	kill = sync.OnceFunc(func() {
		_ = cmd.Process.Kill() // the test's context may have killed it already
		if err := cmd.Wait(); cmd.ProcessState.Exited() {
			w.t.Errorf("%s exited by itself: %v", program, err)
		}
	})
	w.t.Cleanup(kill)
	return bufio.NewReader(stdout), kill
}

func (w workspace) readLine(lines *bufio.Reader) string {
	w.t.Helper()
	line, err := lines.ReadString('\n')
	testkit.Must(w.t, err)
	return line
}

// devCluster is the summary that "multiraftd dev --json" prints.
type devCluster struct {
	Brokers     string `json:"bootstrap_servers"`
	Addrs       string `json:"client_addrs"`
	RegistryURL string `json:"registry_url"`
}

func (w workspace) startCluster(flags ...string) devCluster {
	w.t.Helper()
	args := append([]string{"dev", "--base-port=0", "--json", "--data-dir", w.t.TempDir()}, flags...)
	lines, _ := w.start(filepath.Join(w.binDir, "multiraftd"), args...)

	var cluster devCluster
	testkit.Must(w.t, json.Unmarshal([]byte(w.readLine(lines)), &cluster))
	return cluster
}

func (w workspace) mrctl(addrs, stdin string, args ...string) string {
	w.t.Helper()
	return w.run(stdin, filepath.Join(w.binDir, "mrctl"), append(args, "--addr", addrs)...)
}

func TestExamplesRunOutsideRepository(t *testing.T) {
	w := newWorkspace(t)
	root, err := filepath.Abs(rootDir)
	testkit.Must(t, err)
	testkit.Must(t, os.CopyFS(w.dir, os.DirFS(filepath.Join(root, "examples"))))
	w.run("", "go", "mod", "init", "example.com/app")
	w.run("", "go", "mod", "edit", "-require", modulePath+"@v0.0.0", "-replace", modulePath+"="+root)
	w.run("", "go", "build", "-mod=mod", "-o", "bin/", "./...")
	testkit.Must(t, os.Rename(filepath.Join(w.dir, "bin/franzgo"), filepath.Join(w.dir, "franzgo/franzgo")))

	tests := map[string]func(workspace){
		"gotest": checkGoTest, "pytest": checkPytest, "exactlyonce": checkExactlyOnce, "jobqueue": checkJobQueue,
		"embedded": checkEmbedded,
	}
	for name := range languages {
		tests[name] = func(w workspace) { checkLanguage(w, name) }
	}

	entries, err := os.ReadDir(filepath.Join(root, "examples"))
	testkit.Must(t, err)
	for _, e := range entries {
		if !e.IsDir() {
			continue
		}

		t.Run(e.Name(), func(t *testing.T) {
			if tests[e.Name()] == nil {
				t.Fatal("the example has no test")
			}
			t.Parallel()
			tests[e.Name()](workspace{t: t, dir: w.dir, binDir: w.binDir})
		})
	}
}

func checkGoTest(w workspace) {
	out := w.run("", "go", "test", "-mod=mod", "-vet=off", "-count=1", "-v", "./gotest")
	if !strings.Contains(out, "--- PASS") {
		w.t.Errorf("go test printed no passed test:\n%s", out)
	}
}

func checkPytest(w workspace) {
	out := w.run("", filepath.Join(w.binDir, "examples/bin/python"), "-m", "pytest", "pytest")
	if !strings.Contains(out, "2 passed") {
		w.t.Errorf("pytest printed:\n%s\nwant 2 passed", out)
	}
}

// checkExactlyOnce kills the pipeline three times while it has records left.
func checkExactlyOnce(w workspace) {
	cluster := w.startCluster()
	brokers, addrs := cluster.Brokers, cluster.Addrs
	var want []string
	for i := range 20_000 {
		want = append(want, fmt.Sprintf("WORD %05d", i))
	}
	w.mrctl(addrs, "", "topic", "create", "words")
	w.mrctl(addrs, strings.ToLower(strings.Join(want, "\n")), "produce", "words")

	consume := func() []string {
		out := w.mrctl(addrs, "", "consume", "loud-words", "--from", "earliest")
		return slices.Sorted(strings.SplitSeq(strings.TrimSpace(out), "\n"))
	}
	for range 3 {
		lines, kill := w.start("bin/exactlyonce", "-brokers", brokers)
		w.readLine(lines)
		w.readLine(lines)
		kill()
	}
	if count := len(consume()); count >= len(want) {
		w.t.Fatalf("the output has %d records after the last kill, want an interrupted run", count)
	}

	w.start("bin/exactlyonce", "-brokers", brokers)
	testkit.Eventually(w.t, "the output has every record once", func() error {
		if got := consume(); !slices.Equal(got, want) {
			return fmt.Errorf("the output has %d records, want %d different ones", len(got), len(want))
		}
		return nil
	})
}

func checkJobQueue(w workspace) {
	addrs := w.startCluster().Addrs
	lines, kill := w.start("bin/jobqueue", "-addr", addrs)
	w.readLine(lines)
	kill()

	// The second start finds the topic and the queue.
	lines, _ = w.start("bin/jobqueue", "-addr", addrs)
	w.readLine(lines)
	w.mrctl(addrs, "ada@example.com\n", "produce", "emails")
	if got, want := w.readLine(lines), "sent an email to ada@example.com in attempt 2\n"; got != want {
		w.t.Errorf("the worker printed %q, want %q", got, want)
	}
}

func checkEmbedded(w workspace) {
	dir := w.t.TempDir()
	for offset := range 2 {
		if got, want := w.run("", "bin/embedded", dir), fmt.Sprintln("stored this run at offset", offset); got != want {
			w.t.Errorf("the program printed %q, want %q", got, want)
		}
	}
}

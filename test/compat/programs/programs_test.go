package programs

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/test/testkit"
)

const modulePath = "github.com/multiraftd/multiraftd"

// TestFirstReleaseExamplesStillPass checks that the examples of the first release compile and pass
// without changes.
func TestFirstReleaseExamplesStillPass(t *testing.T) {
	w := newBuildWorkspace(t)
	names := []string{"client", "node", "router"}
	args := []string{"-c", "-vet=off", "-o", w.binDir + string(filepath.Separator)}
	for _, name := range names {
		w.addSourceFile(name+"/example_test.go", readFile(t, filepath.Join("testdata", name+".go.txt")))
		args = append(args, "./"+name)
	}

	w.runGoCommand("test", args...)
	for _, name := range names {
		if out := w.runBuiltProgram(name+".test", "-test.v"); !strings.Contains(out, "--- PASS: Example") {
			t.Errorf("no example of package %s ran:\n%s", name, out)
		}
	}
}

// TestGoClientDocExampleRuns runs the example program in docs/go-client.md, which appends a record
// and reads it back.
func TestGoClientDocExampleRuns(t *testing.T) {
	_, text, _ := strings.Cut(readFile(t, "../../../docs/go-client.md"), "```go\n")
	text, _, _ = strings.Cut(text, "```\n")
	const addrs = `[]string{"127.0.0.1:7071", "127.0.0.1:7072", "127.0.0.1:7073"}`
	if !strings.Contains(text, addrs) {
		t.Fatalf("the example in docs/go-client.md does not contain %s", addrs)
	}

	w := newBuildWorkspace(t)
	w.addSourceFile("page/main.go", strings.Replace(text, addrs, "started()", 1))
	w.addSourceFile("page/cluster.go", readFile(t, "testdata/cluster.go.txt"))
	w.runGoCommand("build", "-o", w.binDir+string(filepath.Separator), "./page")
	if out := w.runBuiltProgram("page"); out != "stored at offset 0\n0 anna a chair\n" {
		t.Errorf("the example in docs/go-client.md printed %q, want %q", out, "stored at offset 0\n0 anna a chair\n")
	}
}

// buildWorkspace builds example programs against this checkout. The long test suite puts the
// programs in a separate module, as a user would. That recompiles the whole project, so the quick
// suite builds them inside this module with go build -overlay.
type buildWorkspace struct {
	t              *testing.T
	srcDir, binDir string
	goBuildOverlay map[string]string // file mapping for go build -overlay; nil in a separate module
}

func newBuildWorkspace(t *testing.T) *buildWorkspace {
	t.Helper()
	w := &buildWorkspace{t: t, srcDir: t.TempDir(), binDir: t.TempDir()}
	if useOverlay := testkit.QuickOrLong(true, false); useOverlay {
		w.goBuildOverlay = map[string]string{}
		return w
	}

	top, err := filepath.Abs("../../..")
	must(t, err)

	// Copy the project's go.mod and go.sum, so that the go command downloads nothing.
	mod := strings.Replace(readFile(t, filepath.Join(top, "go.mod")), "module "+modulePath,
		"module example.com/programs", 1)
	writeFile(t, filepath.Join(w.srcDir, "go.mod"),
		mod+"\nrequire "+modulePath+" v0.0.0\n\nreplace "+modulePath+" => "+top+"\n")
	writeFile(t, filepath.Join(w.srcDir, "go.sum"), readFile(t, filepath.Join(top, "go.sum")))
	return w
}

func (w *buildWorkspace) addSourceFile(name, text string) {
	w.t.Helper()
	writeFile(w.t, filepath.Join(w.srcDir, name), text)
	if w.goBuildOverlay != nil {
		w.goBuildOverlay[name] = filepath.Join(w.srcDir, name)
	}
}

// runGoCommand runs a go command on the added sources.
func (w *buildWorkspace) runGoCommand(command string, args ...string) {
	w.t.Helper()
	mode, dir := "-mod=mod", w.srcDir
	if w.goBuildOverlay != nil {
		file := filepath.Join(w.srcDir, "overlay.json")
		text, err := json.Marshal(map[string]any{"Replace": w.goBuildOverlay})
		must(w.t, err)
		writeFile(w.t, file, string(text))
		mode, dir = "-overlay="+file, "."
	}
	w.runCommand(dir, "go", append([]string{command, mode, "-ldflags=-s"}, args...)...)
}

// runBuiltProgram runs a built program and returns its output.
func (w *buildWorkspace) runBuiltProgram(name string, args ...string) string {
	w.t.Helper()
	return w.runCommand(w.binDir, filepath.Join(w.binDir, name), args...)
}

func (w *buildWorkspace) runCommand(dir, program string, args ...string) string {
	w.t.Helper()
	cmd := exec.CommandContext(w.t.Context(), program, args...)
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	if err != nil {
		w.t.Fatalf("%s %v failed: %v\n%s", program, args, err, out)
	}
	return string(out)
}

func readFile(t *testing.T, file string) string {
	t.Helper()
	text, err := os.ReadFile(file)
	must(t, err)
	return string(text)
}

func writeFile(t *testing.T, file, text string) {
	t.Helper()
	must(t, os.MkdirAll(filepath.Dir(file), 0o755))
	must(t, os.WriteFile(file, []byte(text), 0o644))
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

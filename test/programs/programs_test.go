package programs

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

const module = "github.com/multiraftd/multiraftd"

func TestProgramsOfTheFirstReleaseRunUnchanged(t *testing.T) {
	dir := outside(t)
	for _, name := range []string{"client", "node", "router"} {
		write(t, filepath.Join(dir, name, "example_test.go"), read(t, filepath.Join("testdata", name+".go.txt")))
	}
	if out := run(t, dir, "test", "-count=1", "-v", "./..."); strings.Count(out, "--- PASS: Example") < 3 {
		t.Errorf("fewer than 3 examples have run:\n%s", out)
	}
}

func TestTheProgramOfThePageOnClientsAppendsAndReads(t *testing.T) {
	_, text, _ := strings.Cut(read(t, "../../docs/client.md"), "```go\n")
	text, _, _ = strings.Cut(text, "```\n")
	const addrs = `[]string{"127.0.0.1:7071", "127.0.0.1:7072", "127.0.0.1:7073"}`
	if !strings.Contains(text, addrs) {
		t.Fatal("the program does not say where the cluster is")
	}
	dir := outside(t)
	write(t, filepath.Join(dir, "page", "main.go"), strings.Replace(text, addrs, "started()", 1))
	write(t, filepath.Join(dir, "page", "cluster.go"), read(t, "testdata/cluster.go.txt"))
	if out := run(t, dir, "run", "./page"); out != "stored at offset 0\n0 anna a chair\n" {
		t.Errorf("it prints %q", out)
	}
}

// outside makes a module outside the checkout that requires ours.
func outside(t *testing.T) (dir string) {
	t.Helper()
	dir, top := t.TempDir(), "../.."
	abs, err := filepath.Abs(top)
	must(t, err)
	// Our requirements are theirs: they take what we take, and nothing is looked up.
	mod := strings.Replace(read(t, filepath.Join(top, "go.mod")), "module "+module, "module example.com/programs", 1)
	write(t, filepath.Join(dir, "go.mod"), mod+"\nrequire "+module+" v0.0.0\n\nreplace "+module+" => "+abs+"\n")
	write(t, filepath.Join(dir, "go.sum"), read(t, filepath.Join(top, "go.sum")))
	return dir
}

func run(t *testing.T, dir, command string, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "go", append([]string{command, "-mod=mod"}, args...)...)
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return string(out)
}

func read(t *testing.T, file string) string {
	t.Helper()
	text, err := os.ReadFile(file)
	must(t, err)
	return string(text)
}

func write(t *testing.T, file, text string) {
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

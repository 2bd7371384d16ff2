package protocol

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
)

const (
	pythonPath  = "/usr/bin/python3" // Debian's Python, which finds Debian's grpc package
	recordCount = 3000
	testTimeout = 3 * time.Minute // generous, because it only guards against hangs
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// extractCodeBlock returns the page's only fenced code block in the given language.
func extractCodeBlock(t *testing.T, page, language string) string {
	t.Helper()
	found := regexp.MustCompile("(?s)```"+language+"\n(.*?)```\n").FindAllStringSubmatch(page, -1)
	if len(found) != 1 {
		t.Fatalf("docs/grpc.md has %d %s code blocks, want 1", len(found), language)
	}
	return found[0][1]
}

// installPythonClient generates the stubs and writes the example client into a temporary directory.
func installPythonClient(t *testing.T) (dir string) {
	t.Helper()
	text, err := os.ReadFile("../../../docs/grpc.md")
	must(t, err)
	dir = t.TempDir()

	_, protoc, ok := strings.Cut(extractCodeBlock(t, string(text), "sh"), "\nprotoc ")
	if !ok {
		t.Fatal("the sh block in docs/grpc.md has no protoc command")
	}

	definitions, err := filepath.Abs("../../../proto")
	must(t, err)
	cmd := exec.Command("sh", "-ec", "protoc "+strings.Replace(protoc, "-I proto ", "-I "+definitions+" ", 1))
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("protoc: %v\n%s", err, out)
	}

	must(t, os.WriteFile(filepath.Join(dir, "client.py"), []byte(extractCodeBlock(t, string(text), "python")), 0o644))
	return dir
}

func TestPythonClientExactlyOnceOnFailover(t *testing.T) {
	if os.Getenv("TEST_DEPLOY") == "" {
		t.Skip("make test-deploy runs this")
	}

	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()

	bin := t.TempDir()
	dir := installPythonClient(t)
	if out, err := exec.Command("go", "build", "-o", bin+"/", "../../../cmd/multiraftd", "../../../cmd/mrctl").
		CombinedOutput(); err != nil {
		t.Fatalf("go build failed: %v\n%s", err, out)
	}

	c, err := localcluster.New(localcluster.Config{Bin: bin, Dir: t.TempDir()})
	must(t, err)
	t.Cleanup(func() { must(t, c.Close()) })
	must(t, c.StartAll())
	must(t, c.WaitHealthy(ctx))

	var stderr bytes.Buffer
	client := exec.CommandContext(ctx, pythonPath, "client.py", c.ClientAddrsFlagValue(), "numbers",
		fmt.Sprint(recordCount))
	client.Dir = dir
	client.Stderr = &stderr

	stdout, err := client.StdoutPipe()
	must(t, err)
	must(t, client.Start())
	lines := bufio.NewScanner(stdout)
	killed := 0
	last := ""

	for n := 1; lines.Scan(); n++ {
		last = lines.Text()
		if n == 20 {
			killed, _, err = c.Leader(ctx, "numbers", 0)
			must(t, err)
			_, err = c.Kill(killed)
			must(t, err)
		}
	}

	must(t, lines.Err())
	if err := client.Wait(); err != nil {
		t.Fatalf("Python client failed with %v after printing %q:\n%s", err, last, stderr.String())
	}

	var read, retries int
	if _, err := fmt.Sscanf(last, "read %d after %d retries", &read, &retries); err != nil || read != recordCount ||
		retries == 0 || killed == 0 {
		t.Errorf("Python client's last line = %q (killed node: "+
			"%d), want %d records read with at least 1 retry after a leader kill", last, killed, recordCount)
	}

	t.Logf("node %d killed; the client: %s", killed, last)
	out, err := c.MrctlCommand(ctx, "read", "numbers", "--partition", "0", "--from", "start", "--to", "end").Output()
	must(t, err)
	for i, value := range strings.Fields(string(out)) {
		if value != fmt.Sprint(i) {
			t.Fatalf("mrctl read: record %d = %q, want %d", i, value, i)
		}
	}

	if n := len(strings.Fields(string(out))); n != recordCount {
		t.Errorf("mrctl read returned %d records, want %d", n, recordCount)
	}
}

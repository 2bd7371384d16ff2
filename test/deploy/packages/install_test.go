package packages

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

const modulePath = "github.com/multiraftd/multiraftd"

// userGoModule is a user's Go module. Git is configured to fetch multiraftd from a local clone of
// this repository.
type userGoModule struct {
	t           *testing.T
	dir, commit string
}

func newUserGoModule(t *testing.T) *userGoModule {
	t.Helper()
	distDir(t)
	dir := t.TempDir()
	mustRunCommand(t, "git", "clone", "--quiet", "--bare", "../../..", filepath.Join(dir, "multiraftd.git"))
	commit := strings.TrimSpace(mustRunCommand(t, "git", "--git-dir", filepath.Join(dir, "multiraftd.git"),
		"rev-parse", "HEAD"))
	return &userGoModule{t, dir, commit}
}

// runGo runs the go command offline. The command gets multiraftd from a local git repository, and
// the dependencies from the module cache. The project's go.sum has already verified the cached
// modules.
func (o *userGoModule) runGo(args ...string) string {
	o.t.Helper()
	cmd := exec.CommandContext(o.t.Context(), "go", args...)
	cmd.Dir = o.dir
	cmd.Env = append(os.Environ(), "GOBIN="+o.dir, "GOPRIVATE="+modulePath, "GOPROXY=off", "GOSUMDB=off",
		"GOFLAGS="+os.Getenv("GOFLAGS")+" -mod=mod", "GOWORK=off",
		"GIT_CONFIG_COUNT=1", "GIT_CONFIG_KEY_0=url.file://"+o.dir+"/multiraftd.git.insteadOf",
		"GIT_CONFIG_VALUE_0=https://"+modulePath)

	out, err := cmd.CombinedOutput()
	if err != nil {
		o.t.Fatalf("go %v: %v\n%s", args, err, out)
	}
	return string(out)
}

func TestGoInstallFromGit(t *testing.T) {
	o := newUserGoModule(t)
	o.runGo("install", modulePath+"/cmd/mrctl@"+o.commit, modulePath+"/cmd/multiraftd@"+o.commit)
	said := mustRunCommand(t, filepath.Join(o.dir, "multiraftd"), "version")
	if !strings.Contains(said, o.commit[:12]) {
		t.Errorf("got version output %q, want commit %s", said, o.commit)
	}
}

func TestGoGetLibrariesFromGit(t *testing.T) {
	o := newUserGoModule(t)
	for _, name := range []string{"client", "node"} {
		text, err := os.ReadFile("../../../" + name + "/example_test.go")
		must(t, err)
		must(t, os.MkdirAll(filepath.Join(o.dir, name), 0o755))
		must(t, os.WriteFile(filepath.Join(o.dir, name, "example_test.go"), text, 0o644))
	}

	o.runGo("mod", "init", "example.com/program")
	o.runGo("get", modulePath+"/client@"+o.commit, modulePath+"/node@"+o.commit)
	if out := o.runGo("test", "-count=1", "-v", "./client", "./node"); strings.Count(out, "--- PASS: Example") < 2 {
		t.Errorf("fewer than 2 examples have run:\n%s", out)
	}
}

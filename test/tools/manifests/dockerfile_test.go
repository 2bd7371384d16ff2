package manifests

import (
	"bytes"
	"context"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/moby/buildkit/frontend/dockerfile/instructions"
	"github.com/moby/buildkit/frontend/dockerfile/parser"
	"github.com/moby/patternmatcher"
	"github.com/moby/patternmatcher/ignorefile"
)

const repoRoot = "../../.."

// parseDockerfileStages parses the Dockerfile and returns its build stage and its final stage.
func parseDockerfileStages(t *testing.T) (build, image instructions.Stage) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(dockerDir, "Dockerfile"))
	must(t, err)
	parsed, err := parser.Parse(bytes.NewReader(text))
	must(t, err)
	for _, w := range parsed.Warnings {
		t.Errorf("unexpected Dockerfile parser warning: %s", w.Short)
	}

	all, args, err := instructions.Parse(parsed.AST, nil)
	must(t, err)
	if len(all) != 2 || len(args) != 0 || all[0].Name != "build" {
		t.Fatalf("Dockerfile has %d stages and %d global ARGs, want 2 (the first named build) and 0",
			len(all), len(args))
	}
	return all[0], all[1]
}

func TestImageIsScratchAndNonRoot(t *testing.T) {
	_, image := parseDockerfileStages(t)
	if image.BaseName != "scratch" {
		t.Errorf("base image = %s, want scratch", image.BaseName)
	}

	var user, entry string
	for _, cmd := range image.Commands {
		switch c := cmd.(type) {
		case *instructions.UserCommand:
			user = c.User
		case *instructions.EntrypointCommand:
			entry = strings.Join(c.CmdLine, " ")
			if c.PrependShell {
				t.Error("ENTRYPOINT uses the shell form, want the exec form")
			}
		case *instructions.RunCommand:
			t.Errorf("final stage has RUN %v, want no RUN in a scratch image", c.CmdLine)
		}
	}

	if user != "65532:65532" || entry != "/multiraftd" {
		t.Errorf("USER = %q, ENTRYPOINT = %q, want 65532:65532, /multiraftd", user, entry)
	}
}

// stageRunner executes the instructions of a Dockerfile stage without Docker. The stage's file
// system is the directory root.
type stageRunner struct {
	t       *testing.T
	root    string // root directory of the build stage
	workdir string
	env     []string
}

func (o *stageRunner) hostPath(p string) string {
	if !filepath.IsAbs(p) {
		p = filepath.Join(o.workdir, p)
	}
	return filepath.Join(o.root, p)
}

func (o *stageRunner) execute(cmd instructions.Command) {
	o.t.Helper()
	switch c := cmd.(type) {
	case *instructions.WorkdirCommand:
		o.workdir = c.Path
		must(o.t, os.MkdirAll(o.hostPath("."), 0o755))
	case *instructions.CopyCommand:
		for _, src := range c.SourcePaths {
			copyFromBuildContext(o.t, src, o.hostPath(c.DestPath), len(c.SourcePaths) > 1)
		}
	case *instructions.ArgCommand:
		for _, a := range c.Args {
			o.env = append(o.env, a.Key+"="+a.ValueString())
		}
	case *instructions.RunCommand:
		line := strings.ReplaceAll(strings.Join(c.CmdLine, " "), "/out/", o.root+"/out/")
		run := exec.CommandContext(o.t.Context(), "/bin/sh", "-c", line)
		run.Dir = o.hostPath(".")
		run.Env = append(os.Environ(), o.env...)
		if out, err := run.CombinedOutput(); err != nil {
			o.t.Fatalf("RUN %s failed: %v\n%s", line, err, out)
		}
	default:
		o.t.Fatalf("unsupported Dockerfile instruction %s", cmd.Name())
	}
}

// copyFromBuildContext copies a file or directory of the repository, skipping what
// Dockerfile.dockerignore excludes.
func copyFromBuildContext(t *testing.T, src, dst string, intoDir bool) {
	t.Helper()
	list, err := os.Open(filepath.Join(dockerDir, "Dockerfile.dockerignore"))
	must(t, err)
	defer list.Close()

	patterns, err := ignorefile.ReadAll(list)
	must(t, err)
	ignored, err := patternmatcher.New(patterns)
	must(t, err)
	must(t, filepath.WalkDir(filepath.Join(repoRoot, src), func(p string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}

		rel, err := filepath.Rel(repoRoot, p)
		if err != nil {
			return err
		}

		skip, err := ignored.MatchesOrParentMatches(rel)
		switch {
		case err != nil:
			return err
		case skip && d.IsDir():
			return fs.SkipDir
		case skip, d.IsDir():
			return nil
		}

		to := filepath.Join(dst, strings.TrimPrefix(rel, src+"/"))
		if intoDir || src == rel {
			to = filepath.Join(dst, filepath.Base(rel))
		}
		return copyFile(p, to)
	}))
}

func copyFile(from, to string) error {
	info, err := os.Stat(from)
	if err != nil {
		return err
	}

	data, err := os.ReadFile(from)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(to), 0o755); err != nil {
		return err
	}
	return os.WriteFile(to, data, info.Mode().Perm())
}

// buildImageRoot executes the Dockerfile and returns the image's root directory and environment
// variables.
func buildImageRoot(t *testing.T) (dir string, env []string) {
	t.Helper()
	build, image := parseDockerfileStages(t)
	o := &stageRunner{t: t, root: t.TempDir(), workdir: "/"}
	for _, cmd := range build.Commands {
		o.execute(cmd)
	}

	root := t.TempDir()
	must(t, os.Chmod(root, 0o755))
	for _, cmd := range image.Commands {
		if e, ok := cmd.(*instructions.EnvCommand); ok {
			for _, v := range e.Env {
				env = append(env, v.Key+"="+v.Value)
			}
		}

		c, ok := cmd.(*instructions.CopyCommand)
		if !ok {
			continue
		}

		for _, src := range c.SourcePaths {
			from := filepath.Join(o.root, src)
			if !strings.HasPrefix(src, "/out/") {
				// The build stage writes to /out/. Any other path belongs to the base image, which
				// this test does not have, so the host's file stands in for it.
				from = src
			}

			info, err := os.Stat(from)
			must(t, err)
			to := filepath.Join(root, c.DestPath)
			if strings.HasSuffix(c.DestPath, "/") {
				to = filepath.Join(to, filepath.Base(src))
			}
			if !info.IsDir() {
				must(t, copyFile(from, to))
				continue
			}

			must(t, os.MkdirAll(to, 0o755))
			if c.Chown != "65532:65532" {
				t.Errorf("COPY to %s has --chown=%q, want 65532:65532", to, c.Chown)
			}
			must(t, os.Chown(to, nonRootID, nonRootID))
		}
	}

	return root, env
}

const nonRootID = 65532

// commandInImage returns a command that runs in a chroot of the image, as the image's unprivileged
// user and with an empty environment.
func commandInImage(ctx context.Context, root string, line ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, line[0], line[1:]...)
	cmd.Dir = "/"
	cmd.Env = []string{}
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Chroot:     root,
		Credential: &syscall.Credential{Uid: nonRootID, Gid: nonRootID},
	}
	return cmd
}

func TestImageRunsInChrootAsNonRoot(t *testing.T) {
	if os.Getuid() != 0 {
		t.Skip("only root may change the root directory")
	}

	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()

	root, env := buildImageRoot(t)
	for _, program := range []string{"/multiraftd", "/mrctl"} {
		want := regexp.MustCompile(program[1:] + ` \d+\.\d+\.\d+~devel `)
		out, err := commandInImage(ctx, root, program, "version").CombinedOutput()
		if err != nil || !want.Match(out) {
			t.Errorf("%s version = %q, %v, want a match for %q", program, out, err, want)
		}
	}

	addrs := freeAddrs(t, 3)
	var stderr bytes.Buffer
	node := commandInImage(ctx, root, "/multiraftd", "start", "--data-dir=/data", "--node-id=1",
		"--bootstrap=1="+addrs[0], "--peer-addr="+addrs[0], "--client-addr="+addrs[1], "--http-addr="+addrs[2])
	node.Stderr = &stderr
	must(t, node.Start())

	ready := waitUntilReady(ctx, "http://"+addrs[2]+"/readyz")
	if ready == nil {
		out, err := commandInImage(ctx, root, "/mrctl", "--addr", addrs[1], "cluster", "health").CombinedOutput()
		if err != nil {
			t.Errorf("mrctl cluster health: %v: %s", err, out)
		}
	}

	must(t, node.Process.Signal(syscall.SIGTERM))
	if err := node.Wait(); err != nil || ready != nil {
		t.Fatalf("multiraftd start: readiness error %v, exit error %v, want both nil:\n%s", ready, err, stderr.String())
	}

	entries, err := os.ReadDir(filepath.Join(root, "data"))
	if err != nil || !slices.ContainsFunc(entries, fs.DirEntry.IsDir) {
		t.Errorf("ReadDir(/data) after the node ran = %v, %v, want at least one subdirectory", entries, err)
	}
	checkDevCommandStarts(ctx, t, root, env)
}

// checkDevCommandStarts checks that `multiraftd dev` starts in the image, where it needs a
// temporary directory.
func checkDevCommandStarts(ctx context.Context, t *testing.T, root string, env []string) {
	t.Helper()
	var stderr bytes.Buffer
	base := freeDevBasePort(t)
	dev := commandInImage(ctx, root, "/multiraftd", "dev", "--container=false", "--nodes=1",
		fmt.Sprintf("--base-port=%d", base))
	dev.Env = env
	dev.Stderr = &stderr
	must(t, dev.Start())

	ready := waitUntilReady(ctx, fmt.Sprintf("http://127.0.0.1:%d/readyz", base+21))
	must(t, dev.Process.Signal(syscall.SIGTERM))
	if err := dev.Wait(); err != nil || ready != nil {
		t.Errorf("multiraftd dev: readiness error %v, exit error %v, want both nil:\n%s", ready, err, stderr.String())
	}
}

// freeDevBasePort returns a --base-port for which the three ports of one node are free.
func freeDevBasePort(t *testing.T) int {
	t.Helper()
	for range 100 {
		base := 10000 + rand.IntN(22000)
		free := true
		for _, port := range []int{base + 1, base + 11, base + 21} {
			l, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", port))
			free = free && err == nil
			if err == nil {
				must(t, l.Close())
			}
		}

		if free {
			return base
		}
	}

	t.Fatal("found no free --base-port in 100 attempts")
	return 0
}

// freeAddrs returns n free loopback addresses. Their ports are below the ephemeral port range, so
// that outgoing connections cannot take them.
func freeAddrs(t *testing.T, n int) (addrs []string) {
	t.Helper()
	for tries := 0; len(addrs) < n; tries++ {
		l, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", 10000+rand.IntN(22000)))
		if err != nil {
			if tries > 100 {
				t.Fatalf("found no free port in %d attempts: %v", tries, err)
			}
			continue
		}
		defer l.Close()
		addrs = append(addrs, l.Addr().String())
	}
	return addrs
}

func waitUntilReady(ctx context.Context, url string) error {
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()

	for {
		last := fmt.Errorf("%s does not answer", url)
		if resp, err := http.Get(url); err == nil {
			resp.Body.Close()
			if resp.StatusCode == http.StatusOK {
				return nil
			}
			last = fmt.Errorf("%s: %s", url, resp.Status)
		}

		select {
		case <-tick.C:
		case <-ctx.Done():
			return last
		}
	}
}

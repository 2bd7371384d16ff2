package kubernetes

import (
	"bytes"
	"context"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"
)

const (
	// commandTimeout is longer than Helm's default timeout, so that Helm reports its own error.
	commandTimeout    = 6 * time.Minute
	eventuallyTimeout = 3 * time.Minute
)

// Result is the outcome of a command line.
type Result struct {
	// Code is the exit code, or -1 if the command was killed or did not start.
	Code int
	// Stdout is the standard output, without leading and trailing white space.
	Stdout string
	// Output has both the standard output and the standard error.
	Output string
}

// Run runs a command line that must succeed, and returns its standard output.
func (c *Cluster) Run(line string) string {
	c.t.Helper()

	result := c.Try(line)
	if result.Code != 0 {
		c.t.Fatalf("%s: exit code %d, want 0:\n%s", line, result.Code, result.Output)
	}
	return result.Stdout
}

// Try runs a command line that may fail. It stops at the first command that fails, even in a pipe.
func (c *Cluster) Try(line string) Result {
	c.t.Helper()

	c.logf("$ %s", line)
	return c.execute(line)
}

// Eventually repeats a command line until it succeeds, and returns its standard output. It fails
// the test after three minutes.
func (c *Cluster) Eventually(line string) string {
	c.t.Helper()

	c.logf("$ until %s", line)
	deadline := time.Now().Add(eventuallyTimeout)
	for {
		result := c.execute(line)
		if result.Code == 0 {
			return result.Stdout
		}
		if time.Now().After(deadline) {
			c.t.Fatalf("%s: exit code %d after %v, want 0:\n%s", line, result.Code, eventuallyTimeout, result.Output)
		}
		time.Sleep(time.Second)
	}
}

// Background starts a command line, such as kubectl port-forward. The returned function kills the
// command and returns its result. It is also called when the test ends.
func (c *Cluster) Background(line string) (stop func() Result) {
	c.t.Helper()

	c.logf("$ %s &", line)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan Result)
	go func() { done <- c.executeUntil(ctx, line) }()

	stop = sync.OnceValue(func() Result {
		cancel()
		return <-done
	})
	c.t.Cleanup(func() {
		if result := stop(); c.t.Failed() {
			c.t.Logf("output of %s:\n%s", line, result.Output)
		}
	})
	return stop
}

func (c *Cluster) execute(line string) Result {
	ctx, cancel := context.WithTimeout(context.Background(), commandTimeout)
	defer cancel()
	return c.executeUntil(ctx, line)
}

func (c *Cluster) executeUntil(ctx context.Context, line string) Result {
	var stdout bytes.Buffer
	var output lockedBuffer
	cmd := exec.CommandContext(ctx, "bash", "-euo", "pipefail", "-c", line)
	cmd.Dir = suite.root
	cmd.Env = c.environment()
	cmd.Stdout = io.MultiWriter(&stdout, &output)
	cmd.Stderr = &output
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	// A process that the line leaves in the background keeps the output open.
	cmd.WaitDelay = 10 * time.Second

	err := cmd.Run()
	result := Result{Code: cmd.ProcessState.ExitCode(), Stdout: strings.TrimSpace(stdout.String())}
	result.Output = output.buffer.String()
	if result.Code < 0 {
		result.Output += err.Error()
	}
	return result
}

func (c *Cluster) environment() []string {
	// These variables could point a command at the developer's own cluster or change its defaults.
	var env []string
	for _, variable := range os.Environ() {
		name, _, _ := strings.Cut(variable, "_")
		if name != "HELM" && name != "KUBERNETES" && name != "KUBECTL" && name != "MULTIRAFT" {
			env = append(env, variable)
		}
	}

	path := []string{
		filepath.Join(suite.bin, "kubernetes/bin"),
		filepath.Join(suite.bin, "helm/bin"),
		filepath.Join(suite.dir, "images/current"),
		os.Getenv("PATH"),
	}
	return append(env,
		"PATH="+strings.Join(path, ":"),
		"HOME="+filepath.Join(suite.dir, "home"),
		"KUBECONFIG="+c.kubeconfig(),
		"NAMESPACE="+c.Namespace,
		"REPOSITORY="+Repository,
		"CHART="+filepath.Join(suite.root, "deploy/helm/multiraftd"),
		"PREVIOUS_CHART="+filepath.Join(suite.bin, previousRelease, "chart"),
		"SCRATCH="+c.scratchDir(),
	)
}

// lockedBuffer collects the output of two pipes.
type lockedBuffer struct {
	mu     sync.Mutex
	buffer bytes.Buffer
}

func (b *lockedBuffer) Write(data []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buffer.Write(data)
}

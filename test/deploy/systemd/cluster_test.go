package systemd

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
)

const sampleConfigFileName = "multiraftd.yaml"

// loopbackCluster runs the cluster from "Three machines with systemd" in docs/deploy.md as local
// processes. Each process uses the sample configuration file, adapted with the shell command that
// docs/deploy.md gives.
type loopbackCluster struct {
	binDir, dir string
	basePort    int // client port of the first machine
}

// newLoopbackCluster reserves ports and creates the TLS certificates as docs/deploy.md describes.
// It starts no node.
func newLoopbackCluster(t *testing.T) *loopbackCluster {
	t.Helper()
	port, err := localcluster.FreePorts(9)
	must(t, err)
	m := &loopbackCluster{binDir: filepath.Dir(buildDaemon(t)), dir: t.TempDir(), basePort: port}
	certs := filepath.Join(m.dir, "certs")
	m.runMrctl(t, "cert", "ca", certs)
	m.runMrctl(t, "cert", "client", certs, "me")

	for i := 1; i <= 3; i++ {
		m.runMrctl(t, "cert", "node", certs, fmt.Sprint(i), "127.0.0.1")
		tls := filepath.Join(m.machineDir(i), "tls")
		must(t, os.MkdirAll(tls, 0o700))
		for from, to := range map[string]string{
			"ca.crt":                      "ca.crt",
			fmt.Sprintf("node-%d.crt", i): "node.crt",
			fmt.Sprintf("node-%d.key", i): "node.key",
		} {
			text, err := os.ReadFile(filepath.Join(certs, from))
			must(t, err)
			must(t, os.WriteFile(filepath.Join(tls, to), text, 0o600))
		}
	}

	return m
}

func (m *loopbackCluster) machineDir(i int) string {
	return filepath.Join(m.dir, fmt.Sprint("machine-", i))
}

// addr returns the loopback address on which node i listens. The sample configuration uses the same
// three ports on every machine (7071, 7081 and 7091). All nodes share one host here, so addr maps
// each of those ports to a different port per node.
func (m *loopbackCluster) addr(i int, port string) string {
	return fmt.Sprintf("127.0.0.1:%d", m.basePort+3*(i-1)+strings.Index("789", port[2:3]))
}

func (m *loopbackCluster) runMrctl(t *testing.T, args ...string) string {
	t.Helper()
	out, err := exec.Command(filepath.Join(m.binDir, "mrctl"), args...).CombinedOutput()
	if err != nil {
		t.Fatalf("mrctl %v: %v\n%s", args, err, out)
	}
	return string(out)
}

// writeConfig writes the configuration of machine i with the sed command from docs/deploy.md, and
// returns its path.
func (m *loopbackCluster) writeConfig(t *testing.T, i int) string {
	t.Helper()
	page, err := os.ReadFile("../../docs/deploy.md")
	must(t, err)
	line := regexp.MustCompile(`(?m)^ *(sed .* deploy/systemd/multiraftd.yaml) > /etc/multiraftd/multiraftd.yaml$`).
		FindSubmatch(page)
	if line == nil {
		t.Fatal("docs/deploy.md has no sed command that edits the sample configuration")
	}

	sed := exec.CommandContext(t.Context(), "sh", "-c", fmt.Sprintf("i=%d; %s", i, line[1]))
	sed.Dir = "../.."
	own, err := sed.Output()
	must(t, err)

	pairs := []string{"/var/lib/multiraftd", filepath.Join(m.machineDir(i), "data"), "/etc/multiraftd", m.machineDir(i),
		`":7071"`, m.addr(i, "7071"), `":7081"`, m.addr(i, "7081"), "127.0.0.1:7091", m.addr(i, "7091")}
	for j := 1; j <= 3; j++ {
		for _, port := range []string{"7071", "7081"} {
			pairs = append(pairs, fmt.Sprintf("machine-%d.example:%s", j, port), m.addr(j, port))
		}
	}

	file := filepath.Join(m.machineDir(i), sampleConfigFileName)
	must(t, os.WriteFile(file, []byte(strings.NewReplacer(pairs...).Replace(string(own))), 0o600))
	return file
}

func TestUneditedSampleConfigIsRejected(t *testing.T) {
	requireTools(t)
	out, err := exec.CommandContext(t.Context(), buildDaemon(t), "start", "--config", sampleConfigFileName,
		"--data-dir", t.TempDir()).CombinedOutput()
	var exit *exec.ExitError
	if !errors.As(err, &exit) || exit.ExitCode() != 2 {
		t.Errorf("multiraftd start with the unedited sample config = %v, want exit status 2", err)
	}

	for _, want := range []string{
		"--node-id is missing",
		"--advertise-client must be a host:port",
		"--advertise-peer must be a host:port",
	} {
		if !bytes.Contains(out, []byte(want)) {
			t.Errorf("the output does not contain %q:\n%s", want, out)
		}
	}
}

func TestDeployGuideBootstrapsCluster(t *testing.T) {
	requireTools(t)
	m := newLoopbackCluster(t)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()

	for i := 1; i <= 3; i++ {
		log, err := os.Create(filepath.Join(m.machineDir(i), "log"))
		must(t, err)
		defer log.Close()

		cmd := exec.CommandContext(ctx, filepath.Join(m.binDir, "multiraftd"), "start", "--config", m.writeConfig(t, i))
		cmd.Stderr = log
		must(t, cmd.Start())
		defer func() {
			must(t, cmd.Process.Signal(syscall.SIGTERM))
			if err := cmd.Wait(); err != nil {
				t.Errorf("node %d exited with %v after SIGTERM, want a clean exit", i, err)
			}
		}()
	}

	for i := 1; i <= 3; i++ {
		waitReady(ctx, t, "http://"+m.addr(i, "7091")+"/readyz", filepath.Join(m.machineDir(i), "log"))
	}

	certs := filepath.Join(m.dir, "certs")
	for i := 1; i <= 3; i++ { // query each node separately
		output := m.runMrctl(t, "--addr", m.addr(i, "7071"), "--tls-ca", certs+"/ca.crt",
			"--tls-cert", certs+"/client-me.crt", "--tls-key", certs+"/client-me.key", "node", "list")
		for j := 1; j <= 3; j++ {
			if !strings.Contains(output, m.addr(j, "7071")) {
				t.Errorf("mrctl node list on node %d does not list node %d:\n%s", i, j, output)
			}
		}
	}
}

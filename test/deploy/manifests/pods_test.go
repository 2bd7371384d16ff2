package manifests

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// container is a container as a manifest specifies it.
type container struct {
	program string
	args    []string
	env     map[string]string
	mounts  []mount
}

// mount is a volume at a path in a container.
type mount struct {
	path   string
	volume string            // name of a directory that outlives the container
	files  map[string]string // contents of a ConfigMap or Secret
}

// localPods runs containers as local processes.
type localPods struct {
	t        *testing.T
	binDir   string
	dir      string
	podNames []string // a pod's position here determines its loopback ports
	basePort int
	// localAddrs maps the manifests' host:port pairs to loopback addresses.
	localAddrs   map[string]string
	processByPod map[string]*exec.Cmd
}

// containerPorts lists the container ports. Each pod gets consecutive loopback ports in this order.
var containerPorts = []string{"7070", "7080", "7090", "9092", "9094", "19092"}

// binDir is the directory with the built binaries, or empty until they are built.
var binDir string

var buildBinaries = sync.OnceValue(func() (err error) {
	binDir, err = os.MkdirTemp("", "multiraftd-manifests-")
	if err != nil {
		return err
	}
	if out, err := exec.Command("go", "build", "-o", binDir+"/", "../../../cmd/multiraftd", "../../../cmd/mrctl").
		CombinedOutput(); err != nil {
		return fmt.Errorf("building: %w\n%s", err, out)
	}
	return nil
})

func TestMain(m *testing.M) {
	code := m.Run()
	if err := os.RemoveAll(binDir); err != nil {
		fmt.Fprintln(os.Stderr, err)
		code = 1
	}
	os.Exit(code)
}

// newPods allocates loopback ports for the named pods. Each pod is reachable under its name followed
// by each of domains.
func newPods(t *testing.T, names []string, domains ...string) *localPods {
	t.Helper()
	base, err := localcluster.FreePorts(len(names) * len(containerPorts))
	must(t, err)
	p := &localPods{
		t:            t,
		binDir:       binDir,
		dir:          t.TempDir(),
		podNames:     names,
		basePort:     base,
		localAddrs:   map[string]string{},
		processByPod: map[string]*exec.Cmd{},
	}

	for _, name := range names {
		for _, domain := range domains {
			for _, port := range containerPorts {
				p.localAddrs[name+domain+":"+port] = p.addr(name, port)
			}
		}
	}

	t.Cleanup(func() {
		for _, name := range names {
			if p.processByPod[name] != nil {
				p.kill(name)
			}
			if _, err := os.Stat(p.logPath(name)); err == nil && t.Failed() {
				t.Logf("%s:\n%s", name, p.readLog(name))
			}
		}
	})
	return p
}

// deployTestContextOrSkip skips the test outside "make test-deploy", and otherwise returns its
// context.
func deployTestContextOrSkip(t *testing.T) context.Context {
	t.Helper()
	if os.Getenv("TEST_DEPLOY") == "" {
		t.Skip("make test-deploy runs this")
	}

	t.Parallel()
	must(t, buildBinaries())
	ctx, cancel := context.WithTimeout(t.Context(), deployTestTimeout)
	t.Cleanup(cancel)
	return ctx
}

func (p *localPods) addr(name, port string) string {
	for i, n := range p.podNames {
		for j, q := range containerPorts {
			if n == name && q == port {
				return fmt.Sprintf("127.0.0.1:%d", p.basePort+i*len(containerPorts)+j)
			}
		}
	}

	p.t.Fatalf("no pod %s with port %s", name, port)
	return ""
}

// addrPattern matches host:port, and a listen address without a host, such as ":7070".
var addrPattern = regexp.MustCompile(`[-.a-z0-9]*:\d{4,5}\b`)

// substituteLocalAddrs replaces every address in s with a loopback address. An unknown address
// fails the test, so no process contacts another host.
func (p *localPods) substituteLocalAddrs(name, s string) string {
	return addrPattern.ReplaceAllStringFunc(s, func(addr string) string {
		if port, ok := strings.CutPrefix(addr, ":"); ok {
			return p.addr(name, port)
		}
		if p.localAddrs[addr] == "" {
			p.t.Fatalf("%s: no pod has the address %s", name, addr)
		}
		return p.localAddrs[addr]
	})
}

func (p *localPods) volumeDir(volume string) string { return filepath.Join(p.dir, volume) }

func (p *localPods) logPath(name string) string { return filepath.Join(p.dir, name+".log") }

// command returns the command that runs container c in the named pod. It also creates the
// container's volumes.
func (p *localPods) command(ctx context.Context, name string, c container) *exec.Cmd {
	p.t.Helper()
	localize := func(s string) string {
		s = p.substituteLocalAddrs(name, s)
		for _, m := range c.mounts {
			s = regexp.MustCompile(`(^|[= "])`+m.path+`\b`).ReplaceAllString(s, "${1}"+p.volumeDir(m.volume))
		}
		return s
	}

	for _, m := range c.mounts {
		must(p.t, os.MkdirAll(p.volumeDir(m.volume), 0o700))
		for file, text := range m.files {
			if ext := filepath.Ext(file); ext == ".yaml" || ext == ".json" {
				text = localize(text)
			}
			must(p.t, os.WriteFile(filepath.Join(p.volumeDir(m.volume), file), []byte(text), 0o600))
		}
	}

	cmd := exec.CommandContext(ctx, filepath.Join(p.binDir, c.program))
	for _, arg := range c.args {
		cmd.Args = append(cmd.Args, localize(arg))
	}

	for k, v := range c.env {
		cmd.Env = append(cmd.Env, k+"="+localize(v))
	}
	return cmd
}

func (p *localPods) start(name string, c container) {
	p.t.Helper()
	cmd := p.command(context.Background(), name, c)
	out, err := os.OpenFile(p.logPath(name), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	must(p.t, err)
	defer out.Close() // The child process has its own file descriptor for the log.
	cmd.Stderr = out
	must(p.t, cmd.Start())
	p.processByPod[name] = cmd
}

// terminate sends a pod SIGTERM, as a container runtime does.
func (p *localPods) terminate(name string) {
	p.t.Helper()
	must(p.t, p.processByPod[name].Process.Signal(syscall.SIGTERM))
}

// waitForExit waits for a pod's process to exit. It fails the test if the process exits with an
// error, or stops only because --shutdown-wait has expired.
func (p *localPods) waitForExit(name string) {
	p.t.Helper()
	cmd := p.processByPod[name]
	delete(p.processByPod, name)
	if err := cmd.Wait(); err != nil || strings.Contains(p.readLog(name), "(--shutdown-wait)") {
		p.t.Fatalf("pod %s exited with %v, want a clean exit before --shutdown-wait expires", name, err)
	}
}

// stop terminates pods at the same time and waits for them.
func (p *localPods) stop(names ...string) {
	p.t.Helper()
	for _, name := range names {
		p.terminate(name)
	}
	for _, name := range names {
		p.waitForExit(name)
	}
}

func (p *localPods) kill(name string) {
	p.t.Helper()
	must(p.t, p.processByPod[name].Process.Kill())
	_ = p.processByPod[name].Wait() // Wait only returns "signal: killed".
	delete(p.processByPod, name)
}

func (p *localPods) readLog(name string) string {
	text, err := os.ReadFile(p.logPath(name))
	must(p.t, err)
	return string(text)
}

// runWithStdin runs cmd and returns its standard output.
func runWithStdin(cmd *exec.Cmd, stdin string) (string, error) {
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	cmd.Stdin = strings.NewReader(stdin)
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%v: %w: %s%s", cmd.Args, err, out, stderr.String())
	}
	return string(out), err
}

// runMrctl runs mrctl against the running pods.
func (p *localPods) runMrctl(ctx context.Context, args ...string) (string, error) {
	var addrs []string
	for _, name := range p.podNames {
		if p.processByPod[name] != nil {
			addrs = append(addrs, p.addr(name, "7070"))
		}
	}
	return runWithStdin(exec.CommandContext(ctx, filepath.Join(p.binDir, "mrctl"),
		append([]string{"--addr", strings.Join(addrs, ",")}, args...)...), "")
}

func (p *localPods) mustRunMrctl(ctx context.Context, args ...string) string {
	p.t.Helper()
	out, err := p.runMrctl(ctx, args...)
	must(p.t, err)
	return out
}

func (p *localPods) waitUntil(what string, check func() error) {
	p.t.Helper()
	testkit.Eventually(p.t, what, check, testkit.WaitTimeout(deployTestTimeout))
}

func (p *localPods) waitHealthy(ctx context.Context) {
	p.t.Helper()
	p.waitUntil("the cluster is healthy", func() error {
		_, err := p.runMrctl(ctx, "cluster", "health", "--timeout", "3s")
		return err
	})
}

// waitForNodeID waits until the pod's address belongs to the node with the given ID.
func (p *localPods) waitForNodeID(ctx context.Context, name string, id int) {
	p.t.Helper()
	type member struct {
		ID   int
		Addr string `json:"client_addr"`
	}
	p.waitUntil(fmt.Sprintf("%s is node %d", name, id), func() error {
		var members []member
		must(p.t, json.Unmarshal([]byte(p.mustRunMrctl(ctx, "node", "list", "-o", "json")), &members))
		if !slices.Contains(members, member{id, p.addr(name, "7070")}) {
			return fmt.Errorf("the members are %v", members)
		}
		return nil
	})
}

// kafkaClient runs kcat against one Kafka listener, using partition 0 of the topic "hello". It
// passes -E, so that kcat continues when a broker is down, as other Kafka clients do.
type kafkaClient struct {
	pods  *localPods
	port  string
	flags []string
}

func (k kafkaClient) run(ctx context.Context, pod, stdin string, args ...string) (string, error) {
	return runWithStdin(exec.CommandContext(ctx, "kcat",
		slices.Concat([]string{"-b", k.pods.addr(pod, k.port)}, k.flags, args)...), stdin)
}

// waitForTopic waits until every running pod returns complete Kafka metadata. The metadata must
// list the topic "hello", and every running pod as a broker with the address of listener k.port.
func (k kafkaClient) waitForTopic(ctx context.Context) {
	k.pods.t.Helper()
	want := []string{`topic "hello"`}
	for pod := range k.pods.processByPod {
		want = append(want, " at "+k.pods.addr(pod, k.port))
	}

	for pod := range k.pods.processByPod {
		k.pods.waitUntil(pod+" serves the topic and all brokers", func() error {
			out, err := k.run(ctx, pod, "", "-L")
			if err == nil && slices.ContainsFunc(want, func(s string) bool { return !strings.Contains(out, s) }) {
				return fmt.Errorf("want %q in %s", want, out)
			}
			return err
		})
	}
}

func (k kafkaClient) produce(ctx context.Context, lines string) {
	k.pods.t.Helper()
	_, err := k.run(ctx, k.pods.podNames[0], lines, "-P", "-E", "-t", "hello", "-p", "0", "-X",
		"enable.idempotence=true")
	must(k.pods.t, err)
}

func (k kafkaClient) checkRecords(ctx context.Context, lines string) {
	k.pods.t.Helper()
	got, err := k.run(ctx, k.pods.podNames[0], "", "-C", "-E", "-t", "hello", "-p", "0", "-o", "beginning", "-e")
	must(k.pods.t, err)
	if got != lines {
		k.pods.t.Errorf("consumed %q, want %q", got, lines)
	}
}

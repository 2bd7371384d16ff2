package kubernetes

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// scenarioLabel holds the namespace that may use a machine.
const scenarioLabel = "test.example/namespace"

var scenarioCount atomic.Int32

// Cluster is one scenario's namespace and machines. Its methods fail the test on an error, so only
// the test's goroutine may call them, except for Try.
type Cluster struct {
	// Namespace is the name of the scenario's namespace.
	Namespace string

	t            *testing.T
	dir          string
	started      time.Time
	machines     []string
	machineCount int // including the removed machines
}

// Start creates a namespace and its machines, and removes them when the test ends. The machines are
// in the zones a, b and c in turn.
func Start(t *testing.T, machines int) *Cluster {
	t.Helper()

	name := regexp.MustCompile(`[^a-z0-9]`).ReplaceAllString(strings.ToLower(strings.TrimPrefix(t.Name(), "Test")), "")
	c := &Cluster{Namespace: fmt.Sprintf("%.20s%d", name, scenarioCount.Add(1)), t: t, started: time.Now()}
	c.dir = filepath.Join(suite.dir, "scenarios", c.Namespace)
	c.check(os.MkdirAll(c.scratchDir(), 0o755))
	c.check(os.WriteFile(c.kubeconfig(), suite.controlPlane.kubeconfig(c.Namespace), 0o600))

	c.Run("kubectl create -f " + c.WriteFile("namespace.yaml", fmt.Sprintf(`apiVersion: v1
kind: Namespace
metadata:
  name: %[1]s
  labels: {pod-security.kubernetes.io/enforce: restricted}
  annotations: {scheduler.alpha.kubernetes.io/node-selector: %[2]s=%[1]s}
`, c.Namespace, scenarioLabel)))
	t.Cleanup(c.stop)

	for i := range machines {
		c.AddMachine(string(rune('a' + i%3)))
	}
	c.Eventually("kubectl get serviceaccount/default configmap/kube-root-ca.crt")
	return c
}

// Machines returns the names of the scenario's Nodes, oldest first.
func (c *Cluster) Machines() []string {
	return slices.Clone(c.machines)
}

// MachineOf returns the name of the Node that a pod is scheduled on.
func (c *Cluster) MachineOf(pod string) string {
	c.t.Helper()
	return c.Run("kubectl get pod " + pod + " -o jsonpath={.spec.nodeName}")
}

// AddMachine adds a machine in a zone, and returns the name of its Node.
func (c *Cluster) AddMachine(zone string) string {
	c.t.Helper()

	c.machineCount++
	name := fmt.Sprintf("%s-machine-%d", c.Namespace, c.machineCount)
	labels := map[string]string{scenarioLabel: c.Namespace, "topology.kubernetes.io/zone": zone}
	c.check(suite.kubelet.AddMachine(name, labels))
	c.machines = append(c.machines, name)
	return name
}

// LoseMachines powers off machines permanently, and deletes their Nodes and pods. The claims of
// their local volumes remain, so a pod that uses such a claim is pending until it is deleted.
func (c *Cluster) LoseMachines(names ...string) {
	c.t.Helper()

	c.Run("kubectl delete node " + strings.Join(names, " "))
	c.check(suite.kubelet.PowerOff(names...))
	c.machines = slices.DeleteFunc(c.machines, func(name string) bool { return slices.Contains(names, name) })
}

// Kill sends SIGKILL to a pod's containers. The pod's restart policy then applies.
func (c *Cluster) Kill(pod string) {
	c.t.Helper()

	c.logf("killing the containers of %s", pod)
	c.check(suite.kubelet.Kill(c.Namespace, pod))
}

// WriteFile writes a file in $SCRATCH, and returns its path.
func (c *Cluster) WriteFile(name, content string) string {
	c.t.Helper()

	path := filepath.Join(c.scratchDir(), name)
	c.check(os.WriteFile(path, []byte(content), 0o644))
	return path
}

func (c *Cluster) scratchDir() string {
	return filepath.Join(c.dir, "scratch")
}

func (c *Cluster) kubeconfig() string {
	return filepath.Join(c.dir, "kubeconfig")
}

func (c *Cluster) check(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *Cluster) logf(format string, args ...any) {
	c.t.Helper()
	c.t.Logf("%3.0fs %s", time.Since(c.started).Seconds(), fmt.Sprintf(format, args...))
}

func (c *Cluster) stop() {
	if err := suite.controlPlane.failure(); err != nil {
		c.t.Errorf("the control plane failed: %v", err)
	}

	// Glob fails only for a malformed pattern.
	logs, _ := filepath.Glob(filepath.Join(suite.kubelet.LogDir(c.Namespace), "*.log"))
	if c.t.Failed() {
		c.printState(logs)
	}
	var errs []error
	for _, log := range logs {
		errs = append(errs, copyFile(log, c.t.ArtifactDir(), 0o644))
	}

	// Powering off avoids the pods' grace periods.
	if len(c.machines) > 0 {
		c.LoseMachines(c.Machines()...)
	}
	c.Run("kubectl delete namespace $NAMESPACE --wait=false")
	c.check(errors.Join(errs...))
}

func (c *Cluster) printState(logs []string) {
	state := c.execute("kubectl get pods,jobs,statefulsets,pvc,pdb -o wide; kubectl events | tail -n 60")
	c.t.Logf("state of the namespace:\n%s", state.Output)

	for _, log := range logs {
		c.t.Logf("end of %s:\n%s", filepath.Base(log), tailFile(log))
	}
}

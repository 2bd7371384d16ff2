package localcluster

import (
	"context"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/multiraftd/multiraftd/test/testkit"
)

// newClusterWithFakeBinaries returns a cluster whose binaries are the given shell scripts.
func newClusterWithFakeBinaries(t *testing.T, multiraftd, mrctl string) *Cluster {
	t.Helper()
	bin := t.TempDir()
	for name, script := range map[string]string{"multiraftd": multiraftd, "mrctl": mrctl} {
		if err := os.WriteFile(filepath.Join(bin, name), []byte("#!/bin/sh\n"+script+"\n"), 0o755); err != nil {
			t.Fatal(err)
		}
	}

	c, err := New(Config{Bin: bin, Dir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() {
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	})
	return c
}

func TestClusterRestartsKilledNode(t *testing.T) {
	c := newClusterWithFakeBinaries(t, `echo "$@"; exec sleep 1000`, "exit 0")
	if err := c.StartAll(); err != nil {
		t.Fatal(err)
	}
	if err := c.WaitHealthy(t.Context()); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Kill(2); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Kill(2); err == nil {
		t.Error("second Kill(2) succeeded, want an error")
	}
	if err := c.UnexpectedExitError(); err != nil {
		t.Errorf("UnexpectedExitError() after Kill = %v, want nil", err)
	}
	if err := c.StartAll(); err != nil {
		t.Fatal(err)
	}

	for id := 1; id <= 3; id++ {
		if !c.processByNode[id].Running() {
			t.Errorf("node %d is not running after StartAll", id)
		}
	}
}

func TestAdvertisedPeerAddrAppearsInFlags(t *testing.T) {
	c := newClusterWithFakeBinaries(t, `echo "$@"; exec sleep 1000`, "exit 0")
	const addr = "127.0.0.1:1"
	c.SetAdvertisedPeerAddr(3, addr)
	if err := c.StartAll(); err != nil {
		t.Fatal(err)
	}

	for id := 1; id <= 3; id++ {
		output := waitForLogMessage(t, c, id, "--bootstrap")
		if !strings.Contains(strings.ReplaceAll(output, "\n", " "), ",3="+addr+" ") {
			t.Errorf("node %d got arguments %q, want the address of node 3 in --bootstrap", id, output)
		}
		if got := strings.HasSuffix(strings.TrimSpace(output), "--advertise-peer "+addr); got != (id == 3) {
			t.Errorf("node %d got arguments %q, want --advertise-peer %s only for node 3", id, output, addr)
		}
		if pid := c.PID(id); pid <= 0 {
			t.Errorf("PID(%d) = %d, want a positive process ID", id, pid)
		}
	}

	if _, err := c.Kill(3); err != nil {
		t.Fatal(err)
	}
	if pid := c.PID(3); pid != 0 {
		t.Errorf("PID(3) after Kill = %d, want 0", pid)
	}
}

// waitForLogMessage waits until a node has logged some text, and returns the end of its log.
func waitForLogMessage(t *testing.T, c *Cluster, id int, text string) string {
	t.Helper()
	testkit.Eventually(t, "the log has "+text, func() bool { return strings.Contains(c.LogTail(id), text) })
	return c.LogTail(id)
}

func TestWaitHealthyReportsExitedNode(t *testing.T) {
	c := newClusterWithFakeBinaries(t, "echo no space left >&2; exit 4", "exit 1")
	if err := c.Start(1); err != nil {
		t.Fatal(err)
	}

	<-c.processByNode[1].exited
	err := c.WaitHealthy(t.Context())
	if err == nil || !strings.Contains(err.Error(), "node 1") || !strings.Contains(err.Error(), "exit status 4") ||
		!strings.Contains(err.Error(), "no space left") {
		t.Errorf("WaitHealthy = %v, want an error with \"node 1\", \"exit status 4\" and \"no space left\"", err)
	}
}

func TestWaitHealthyStopsOnCanceledContext(t *testing.T) {
	c := newClusterWithFakeBinaries(t, "exec sleep 1000", "echo no leader; exit 10")
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := c.WaitHealthy(ctx); err == nil {
		t.Error("WaitHealthy(canceled context) succeeded, want an error")
	}
}

func TestLeaderParsesMrctlOutput(t *testing.T) {
	c := newClusterWithFakeBinaries(t, "exit 0",
		`echo '{"name":"t","id":3,"partitions":[{"partition":0,"leader":1,"term":2},{"partition":1,"group":4,"leader":3,"term":7}]}'`)
	node, term, err := c.Leader(t.Context(), "t", 1)
	if err != nil || node != 3 || term != 7 {
		t.Errorf("Leader(t, 1) = node %d, term %d, %v, want node 3, term 7", node, term, err)
	}
	if _, _, err := c.Leader(t.Context(), "t", 2); err == nil {
		t.Error("Leader(nonexistent partition) succeeded, want an error")
	}
}

func TestFreePortsBelowEphemeralRange(t *testing.T) {
	base, err := FreePorts(10)
	if err != nil {
		t.Fatal(err)
	}
	if base < portMin || base+10 > portMax {
		t.Errorf("FreePorts(10) = %d, want %d to %d", base, portMin, portMax-10)
	}

	l, err := net.Listen("tcp", loopbackAddr(base))
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()

	if reservePortRange(base, 1) == nil {
		t.Error("reservePortRange(port in use) succeeded, want an error")
	}
}

func TestFreePortsNeverRepeats(t *testing.T) {
	const each = 100
	given := map[int]bool{}

	// Together, the 50 ranges cover about a quarter of the ports that FreePorts chooses from, so an
	// unchecked random choice would repeat a port.
	for range 50 {
		base, err := FreePorts(each)
		if err != nil {
			t.Fatal(err)
		}

		for port := base; port < base+each; port++ {
			if given[port] {
				t.Fatalf("FreePorts returned port %d twice", port)
			}
			given[port] = true
		}
	}
}

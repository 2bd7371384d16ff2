package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/multiraftd/multiraftd/client"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/localcluster"
	"github.com/multiraftd/multiraftd/transport/tlsfiles"
	"github.com/multiraftd/multiraftd/transport/tlsfiles/issue"
)

// testCA issues certificates with "mrctl cert".
type testCA struct {
	t   *testing.T
	ctx context.Context
	dir string
}

func newTestCA(ctx context.Context, t *testing.T) *testCA {
	t.Helper()
	o := &testCA{t, ctx, t.TempDir()}
	o.runCertCommand("ca", o.dir)
	return o
}

func (o *testCA) runCertCommand(args ...string) {
	o.t.Helper()
	out, err := exec.CommandContext(o.ctx, filepath.Join(binDir, "mrctl"), append([]string{"cert"}, args...)...).
		CombinedOutput()
	if err != nil {
		o.t.Fatalf("mrctl cert %v failed: %v\n%s", args, err, out)
	}
}

func (o *testCA) issueNodeCert(id string) {
	o.t.Helper()
	o.runCertCommand("node", o.dir, id, "127.0.0.1", "localhost")
}

func (o *testCA) filePath(name string) string { return filepath.Join(o.dir, name) }

// replaceFile replaces a file atomically, as a certificate rotation would.
func (o *testCA) replaceFile(name string, content ...[]byte) {
	o.t.Helper()
	must(o.t, os.WriteFile(o.filePath(name+".new"), bytes.Join(content, nil), 0o600))
	must(o.t, os.Rename(o.filePath(name+".new"), o.filePath(name)))
}

func (o *testCA) readFile(name string) []byte {
	o.t.Helper()
	b, err := os.ReadFile(o.filePath(name))
	must(o.t, err)
	return b
}

func (o *testCA) peerTLSFlags(name string) []string {
	return []string{
		"--peer-tls-cert", o.filePath(name + ".crt"), "--peer-tls-key", o.filePath(name + ".key"),
		"--peer-tls-ca", o.filePath("ca.crt"),
	}
}

func (o *testCA) clientTLSFlags(name string) []string {
	return []string{
		"--client-tls-cert", o.filePath(name + ".crt"), "--client-tls-key", o.filePath(name + ".key"),
		"--client-tls-ca", o.filePath("ca.crt"),
	}
}

func (o *testCA) allTLSFlags(name string) []string {
	return append(o.peerTLSFlags(name), o.clientTLSFlags(name)...)
}

// useClientCert sets the environment so that the tools in this test use the named client
// certificate.
func (o *testCA) useClientCert(name string) {
	o.t.Helper()
	for k, file := range map[string]string{"CA": "ca.crt", "CERT": name + ".crt", "KEY": name + ".key"} {
		o.t.Setenv("MULTIRAFT_TLS_"+k, o.filePath(file))
	}
}

// startTLSCluster starts three nodes with client and peer TLS, each with its own certificate. A
// fourth node is configured to join, but not started.
func startTLSCluster(t *testing.T) (*localcluster.Cluster, *testCA, context.Context) {
	t.Helper()
	requireBinaries(t)
	ctx, cancel := context.WithTimeout(t.Context(), e2eTimeout)
	t.Cleanup(cancel)

	o := newTestCA(ctx, t)
	flags := map[int][]string{}
	for id := 1; id <= 3; id++ {
		o.issueNodeCert(fmt.Sprint(id))
		flags[id] = o.allTLSFlags(fmt.Sprintf("node-%d", id))
	}

	o.issueNodeCert("any")
	flags[4] = o.allTLSFlags("node-any")
	o.runCertCommand("client", o.dir, "test")
	o.useClientCert("client-test")

	c, err := localcluster.New(localcluster.Config{Bin: binDir, Dir: t.TempDir(), JoiningNodes: 1, NodeFlags: flags})
	must(t, err)
	t.Cleanup(func() { must(t, c.Close()) })
	must(t, c.StartAll())
	must(t, c.WaitHealthy(ctx))
	return c, o, ctx
}

func (o *testCA) openTLSClient(c *localcluster.Cluster, addr string) *client.Client {
	o.t.Helper()
	cfg, problems := tlsfiles.ForClient(tlsfiles.Paths{
		Cert: o.filePath("client-test.crt"),
		Key:  o.filePath("client-test.key"),
		CA:   o.filePath("ca.crt"),
	}, "")
	if len(problems) > 0 {
		o.t.Fatalf("tlsfiles.ForClient() reported %v, want no problems", problems)
	}

	cl, err := client.Open(client.Config{Addrs: strings.Split(addr, ","), TLS: cfg})
	must(o.t, err)
	o.t.Cleanup(func() { must(o.t, cl.Close()) })
	return cl
}

// wantMrctlFailure runs mrctl and checks that it exits with the given code and that its output
// contains wantText.
func wantMrctlFailure(ctx context.Context, t *testing.T, code int, wantText string, args ...string) {
	t.Helper()
	out, err := exec.CommandContext(ctx, filepath.Join(binDir, "mrctl"), args...).CombinedOutput()
	var exit *exec.ExitError
	if !errors.As(err, &exit) || exit.ExitCode() != code || !strings.Contains(string(out), wantText) {
		t.Errorf("mrctl %v: %v, want exit status %d and %q in:\n%s", args, err, code, wantText, out)
	}
}

func TestTLSClusterJoinsAndForwardsRequests(t *testing.T) {
	testkit.SkipUnlessLong(t, "a scenario on real processes")
	c, o, ctx := startTLSCluster(t)
	cl := o.openTLSClient(c, c.ClientAddrsFlagValue())
	mustCreateTopic(t, ctx, cl, "t", 1)

	leader := awaitPartitionZeroLeader(ctx, t, c, "t")
	follower := leader%3 + 1
	l := startBackgroundProducer(ctx, t, o.openTLSClient(c, c.ClientAddr(follower)), "t")
	l.waitForMoreAcks(t, 500)
	must(t, c.Start(4))
	waitForLogText(t, c, 4, "as node 4")
	waitForLogText(t, c, 4, "msg=ready")

	n := l.stopAndCountAcked(t)
	for id := 1; id <= 4; id++ {
		// Read through each node to test forwarding over TLS. Every node forwards Describe to the
		// leader. Node 4 has no replica, so it forwards all requests.
		out := mrctlCombinedOutput(ctx, t, c, "read", "t", "--from", "start", "--to", "end", "--addr", c.ClientAddr(id))
		if strings.Count(out, "record ") != n {
			t.Errorf("read through node %d returned %d records, want %d", id, strings.Count(out, "record "), n)
		}
	}

	must(t, killNode(c, leader))
	must(t, c.Start(leader))
	must(t, c.WaitHealthy(ctx))
	wantRecordsInPartitionZero(ctx, t, cl, "t", n)
}

func TestTLSRejectsBadCertificates(t *testing.T) {
	testkit.SkipUnlessLong(t, "a scenario on real processes")
	c, o, ctx := startTLSCluster(t)
	cl := o.openTLSClient(c, c.ClientAddrsFlagValue())
	mustCreateTopic(t, ctx, cl, "t", 1)

	l := startBackgroundProducer(ctx, t, cl, "t")
	foreign := newTestCA(ctx, t)
	foreign.issueNodeCert("3")
	foreign.runCertCommand("client", foreign.dir, "test")

	ca, err := issue.OpenAuthority(o.filePath("ca.crt"), o.filePath("ca.key"))
	must(t, err)
	old, err := ca.Node(3, []string{"127.0.0.1"}, time.Now().Add(-time.Hour))
	must(t, err)
	must(t, old.Write(o.filePath("old.crt"), o.filePath("old.key")))

	status := []string{"cluster", "status", "--timeout", "1s", "--addr", c.ClientAddr(1)}
	none := []string{"--tls-cert", "", "--tls-key", ""}
	wantMrctlFailure(ctx, t, 4, "requires TLS", append(append(status, none...), "--tls-ca", "")...)
	wantMrctlFailure(ctx, t, 4, "requires a client certificate", append(status, none...)...)
	wantMrctlFailure(ctx, t, 4, "not trust the CA that signed the client's",
		append(status, "--tls-cert", foreign.filePath("client-test.crt"),
			"--tls-key", foreign.filePath("client-test.key"))...)
	wantMrctlFailure(ctx, t, 4, "not signed by a CA in --tls-ca",
		append(status, "--tls-ca", foreign.filePath("ca.crt"))...)
	wantMrctlFailure(ctx, t, 4, "set that name as --tls-server-name",
		append(status, "--tls-server-name", "elsewhere")...)
	wantMrctlFailure(ctx, t, 2, "--tls-key is missing", append(status, "--tls-key", "")...)
	wantMrctlFailure(ctx, t, 1, "already exists", "cert", "node", o.dir, "1", "127.0.0.1")

	for _, tc := range []struct {
		name  string
		flags []string
		code  int // expected exit code; 0 means that the node runs but its peers reject it
		words string
	}{
		{"an expired certificate", o.allTLSFlags("old"), exitUsage,
			"--peer-tls-cert " + o.filePath("old.crt") + ": the certificate expired at"},
		{"another node's certificate", append(o.clientTLSFlags("node-3"), o.peerTLSFlags("node-2")...), exitUsage,
			"certificate is bound to another node: issued for node IDs [2], not for node 3"},
		{"a client's certificate", append(o.clientTLSFlags("node-3"), o.peerTLSFlags("client-test")...), exitUsage,
			"the certificate is not valid for server authentication"},
		{"half of the settings", append(o.clientTLSFlags("node-3"), o.peerTLSFlags("node-3")[:2]...), exitUsage,
			"--peer-tls-key is missing"},
		{"a certificate of another CA", append(o.clientTLSFlags("node-3"), foreign.peerTLSFlags("node-3")...), 0,
			"certificate signed by unknown authority"},
		{"plaintext between nodes", o.clientTLSFlags("node-3"), 0, "requires TLS"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			must(t, killNode(c, 3))
			c.SetNodeFlags(3, tc.flags)
			must(t, c.Start(3))
			if tc.code != 0 {
				code, err := c.Wait(ctx, 3)
				must(t, err)
				if code != tc.code || !strings.Contains(c.LogTail(3), tc.words) {
					t.Errorf("node 3 exited with %d, want %d and %q in its log:\n%s",
						code, tc.code, tc.words, c.LogTail(3))
				}
			} else {
				waitForLogText(t, c, 3, tc.words)
			}

			l.waitForMoreAcks(t, 200) // the other two nodes keep accepting writes
			c.SetNodeFlags(3, o.allTLSFlags("node-3"))
			if tc.code == 0 {
				must(t, killNode(c, 3))
			}

			must(t, c.Start(3))
			must(t, c.WaitHealthy(ctx))
		})
	}

	wantRecordsInPartitionZero(ctx, t, cl, "t", l.stopAndCountAcked(t))
}

func TestTLSRotationWithoutRestart(t *testing.T) {
	testkit.SkipUnlessLong(t, "a scenario on real processes")
	c, o, ctx := startTLSCluster(t)
	cl := o.openTLSClient(c, c.ClientAddrsFlagValue())
	mustCreateTopic(t, ctx, cl, "t", 1)

	l := startBackgroundProducer(ctx, t, cl, "t")
	l.waitForMoreAcks(t, 200)
	next := newTestCA(ctx, t)
	next.runCertCommand("client", next.dir, "test")

	before := o.readFile("ca.crt")
	o.replaceFile("ca.crt", before, next.readFile("ca.crt")) // trust both the old and the new CA
	for id := 1; id <= 3; id++ {
		name := fmt.Sprintf("node-%d", id)
		next.issueNodeCert(fmt.Sprint(id))
		// The certificate briefly does not match the key, until both files are replaced.
		o.replaceFile(name+".crt", next.readFile(name+".crt"))
		o.replaceFile(name+".key", next.readFile(name+".key"))
	}

	// This CA signs nothing. Its directory will hold a copy of the original CA certificate.
	old := newTestCA(ctx, t)
	old.replaceFile("ca.crt", before)
	status := []string{"cluster", "status", "--addr", c.ClientAddr(1), "--timeout", "4s"}
	must(t,
		exec.CommandContext(ctx, filepath.Join(binDir, "mrctl"),
			append(status, "--tls-ca", next.filePath("ca.crt"))...).Run())
	wantMrctlFailure(ctx, t, 4, "not signed by a CA in --tls-ca", append(status, "--tls-ca", old.filePath("ca.crt"))...)

	o.replaceFile("ca.crt", next.readFile("ca.crt")) // stop trusting the old CA
	wantMrctlFailure(ctx, t, 4, "not trust the CA that signed the client's",
		append(status, "--tls-ca", next.filePath("ca.crt"))...)
	next.t = t
	next.useClientCert("client-test")

	// Restart node 2 to force new TLS handshakes on its incoming and outgoing connections.
	must(t, killNode(c, 2))
	must(t, c.Start(2))
	must(t, c.WaitHealthy(ctx))
	l.waitForMoreAcks(t, 200) // existing connections keep working

	for _, id := range []int{1, 3} {
		out := scrapeMetrics(ctx, t, c.HTTPAddr(id))
		if !strings.Contains(out, `multiraft_tls_reloads_total{address="peer"}`) ||
			strings.Contains(out, `multiraft_tls_reloads_total{address="peer"} 0`) {
			t.Errorf("node %d counted no peer reload in multiraft_tls_reloads_total after the rotation, "+
				"want at least 1:\n%s", id, c.LogTail(id))
		}
	}

	// An invalid certificate file is ignored, and the error is logged only once.
	o.replaceFile("node-1.crt", []byte("rubbish"))
	for range 3 {
		mrctlCombinedOutput(ctx, t, c, "cluster", "status", "--addr", c.ClientAddr(1))
	}

	// The client and peer listeners use the same certificate file, and each may log the error once.
	if n := strings.Count(c.LogTail(1), "node-1.crt: the file contains no certificate"); n < 1 || n > 2 {
		t.Errorf("node 1 logged the invalid certificate file %d times, want 1 or 2:\n%s", n, c.LogTail(1))
	}
	l.stopAndCountAcked(t)
}

func scrapeMetrics(ctx context.Context, t *testing.T, addr string) string {
	t.Helper()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+addr+"/metrics", nil)
	must(t, err)
	resp, err := http.DefaultClient.Do(req)
	must(t, err)
	b, err := io.ReadAll(resp.Body)
	must(t, errors.Join(err, resp.Body.Close()))
	return string(b)
}

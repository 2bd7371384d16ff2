package main

import (
	"bytes"
	"context"
	"path"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	"github.com/multiraftd/multiraftd/node"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/nodes"
)

// runWithLostResponses runs mrctl as root. It loses the successful responses of an RPC for which
// isLost returns true. They are numbered from 1.
func (g *authFixture) runWithLostResponses(rpc string, isLost func(n int) bool, args ...string) runResult {
	responses := 0
	lose := grpc.WithChainUnaryInterceptor(func(
		ctx context.Context, method string, req, resp any,
		conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption,
	) error {
		err := invoke(ctx, method, req, resp, conn, opts...)
		if err != nil || path.Base(method) != rpc {
			return err
		}

		responses++
		if isLost(responses) {
			return status.Error(codes.Unavailable, "the response was lost")
		}
		return nil
	})

	var stdout, stderr bytes.Buffer
	args = append([]string{"--addr", g.addr, "--user", "root", "--password-file", g.rootPasswordFile}, args...)
	code := run(g.Context(), args, strings.NewReader(""), &stdout, &stderr, nodes.DialOption(g.T), lose)
	return runResult{code, stdout.String(), stderr.String()}
}

func TestLostResponsesOfChanges(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		g := startAuthFixture(t)
		all := func(int) bool { return true }

		r := g.runWithLostResponses("CreateTopic", all, "topic", "create", "t", "--partitions", "1")
		if r.exitCode != cli.ExitOutcomeUnknown || !strings.Contains(r.stderr, "may or may not") {
			t.Errorf("topic create = %+v, want ExitOutcomeUnknown with 'may or may not'", r)
		}

		r = g.runWithLostResponses("DrainNode", func(n int) bool { return n > 1 }, "node", "drain", "1")
		if r.exitCode == cli.ExitOK || !strings.Contains(r.stderr, "has accepted the operation") {
			t.Errorf("node drain = %+v, want a failure with 'has accepted the operation'", r)
		}

		g.runAsRoot("acl", "allow", "root", "read", "topic:t")
		first := func(n int) bool { return n == 1 }
		r = g.runWithLostResponses("ChangeRules", first, "acl", "remove", "root", "read", "topic:t")
		if r.exitCode != cli.ExitOutcomeUnknown {
			t.Errorf("acl remove = %+v, want ExitOutcomeUnknown", r)
		}

		// The retry uses the old password, and is rejected. Only the printed password still works.
		r = g.runWithLostResponses("AlterUser", all, "user", "password", "root", "--generate")
		if r.exitCode != cli.ExitOutcomeUnknown || r.stdout == "" {
			t.Fatalf("user password --generate = %+v, want ExitOutcomeUnknown and the password", r)
		}

		g.rootPasswordFile = g.writeFile("new.password", r.stdout)
		g.runAsRoot("user", "list")
	})
}

// A TLS listener fails a plaintext call without passing it to a handler.
func TestPlaintextChangeIsUnreachable(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		g := &authFixture{T: t, addr: "127.0.0.1:1"}
		dir := t.TempDir()
		for _, args := range [][]string{{"cert", "ca", dir}, {"cert", "node", dir, "1", "127.0.0.1"}} {
			if r := g.runAs("", "", "", args...); r.exitCode != cli.ExitOK {
				t.Fatalf("mrctl %v = %+v, want ExitOK", args, r)
			}
		}

		cluster := nodes.Start(t, 1, func(cfg *node.Config) {
			cfg.ClientTLS.CA = path.Join(dir, "ca.crt")
			cfg.ClientTLS.Cert = path.Join(dir, "node-1.crt")
			cfg.ClientTLS.Key = path.Join(dir, "node-1.key")
		})

		g.addr = cluster.Nodes[1].ClientAddr()

		for _, args := range [][]string{{"txn", "abort", "t"}, {"cluster", "finalize"}, {"user", "delete", "u"}} {
			r := g.runAs("", "", "", args...)
			if r.exitCode != cli.ExitUnreachable || !strings.Contains(r.stderr, "--tls-ca") {
				t.Errorf("mrctl %v = %+v, want ExitUnreachable with '--tls-ca'", args, r)
			}
		}
	})
}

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
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/nodes"
)

// runWithLostResponses runs mrctl as root. It delivers the given number of successful responses of
// an RPC, and loses all later ones.
func (g *authFixture) runWithLostResponses(rpc string, delivered int, args ...string) runResult {
	lose := grpc.WithChainUnaryInterceptor(func(
		ctx context.Context, method string, req, resp any,
		conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption,
	) error {
		err := invoke(ctx, method, req, resp, conn, opts...)
		if err != nil || path.Base(method) != rpc {
			return err
		}

		delivered--
		if delivered < 0 {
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

		r := g.runWithLostResponses("CreateTopic", 0, "topic", "create", "t", "--partitions", "1")
		if r.exitCode != cli.ExitOutcomeUnknown || !strings.Contains(r.stderr, "may or may not") {
			t.Errorf("topic create = %+v, want ExitOutcomeUnknown with 'may or may not'", r)
		}

		r = g.runWithLostResponses("DrainNode", 1, "node", "drain", "1")
		if r.exitCode == cli.ExitOK || !strings.Contains(r.stderr, "has accepted the operation") {
			t.Errorf("node drain = %+v, want a failure with 'has accepted the operation'", r)
		}

		// The retry uses the old password, and is rejected. Only the printed password still works.
		r = g.runWithLostResponses("AlterUser", 0, "user", "password", "root", "--generate")
		if r.exitCode != cli.ExitOutcomeUnknown || r.stdout == "" {
			t.Fatalf("user password --generate = %+v, want ExitOutcomeUnknown and the password", r)
		}
		g.rootPasswordFile = g.writeFile("new.password", r.stdout)
		g.runAsRoot("user", "list")
	})
}

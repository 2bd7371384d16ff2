package main

import (
	"bytes"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/multiraftd/multiraftd/cmd/mrctl/internal/cli"
	multiraftv1 "github.com/multiraftd/multiraftd/proto/multiraft/v1"
	"github.com/multiraftd/multiraftd/test/testkit"
	"github.com/multiraftd/multiraftd/test/testkit/nodes"
)

func TestTopicUnblockAllowsAutoCreationAgain(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	testkit.WithFakeClock(t, func(t *testing.T) {
		addr := nodes.Start(t, 1).Nodes[1].ClientAddr()
		conn, err := grpc.NewClient(addr, nodes.DialOption(t), grpc.WithTransportCredentials(insecure.NewCredentials()))
		testkit.Must(t, err)
		t.Cleanup(func() { testkit.Must(t, conn.Close()) })
		_, err = multiraftv1.NewAdminServiceClient(conn).BlockAutoCreate(testkit.Context(t),
			&multiraftv1.BlockAutoCreateRequest{
				Blocks: []*multiraftv1.AutoCreateBlock{{Name: "a", Reason: "first"}, {Name: "b", Reason: "second"}}})
		testkit.Must(t, err)

		for _, step := range []struct {
			args     string
			exitCode int
			output   string
		}{
			{"list --blocked", cli.ExitOK, "NAME REASON a first b second"},
			{"unblock", cli.ExitUsage, ""},
			{"unblock a --all", cli.ExitUsage, ""},
			{"unblock a", cli.ExitOK, "TOPIC STATUS a UNBLOCKED"},
			{"unblock a", cli.ExitOK, "TOPIC STATUS a NOT BLOCKED"},
			{"unblock --all", cli.ExitOK, "UNBLOCKED 1"},
			{"list --blocked", cli.ExitOK, "NAME REASON"},
		} {
			var stdout, stderr bytes.Buffer
			code := run(t.Context(), append([]string{"--addr", addr, "topic"}, strings.Fields(step.args)...),
				nil, &stdout, &stderr, nodes.DialOption(t))
			if code != step.exitCode || strings.Join(strings.Fields(stdout.String()), " ") != step.output {
				t.Errorf("mrctl topic %s: exit code %d, stdout %q, want %d and %q; stderr: %s",
					step.args, code, &stdout, step.exitCode, step.output, &stderr)
			}
		}
	})
}
